/** Starts the worker thread, isolated from the flags and preloads of the host program. */
import process from 'node:process'
import { Worker } from 'node:worker_threads'
import type { ThreadData } from './messages.js'

/** Few objects on the thread outlive a request. */
const YOUNG_HEAP_MIB = 4

/**
 * @param here the URL of this module
 * @throws Error that says why no thread can start
 */
export function startWorker (workerData: ThreadData, here = import.meta.url): Worker {
  const extension = /\/stores\/thread\/start-worker\.([jt]s)(?:\?|$)/.exec(here)?.[1]
  // Beside a bundle, a file with the worker's name would belong to the host program.
  if (extension === undefined) {
    throw new Error('millpond was bundled; mark it as external in the bundler')
  }
  if (Object.hasOwn(process, 'permission')) {
    throw new Error("a worker thread would bypass Node's permission model")
  }
  return new Worker(new URL(`main.${extension}`, here), {
    workerData,
    transferList: [workerData.port],
    resourceLimits: { maxYoungGenerationSizeMb: YOUNG_HEAP_MIB },
    // A module that the process preloads expects to run only once. It may open a port, for example.
    env: { ...process.env, NODE_OPTIONS: '' },
    execArgv: extension === 'js' ? [] : ['--import', import.meta.resolve('tsx')]
  })
}
