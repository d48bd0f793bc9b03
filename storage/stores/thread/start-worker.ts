/** Starts main.ts as a worker thread, with nothing of the program around it. */
import process from 'node:process'
import { Worker } from 'node:worker_threads'
import type { ThreadData } from './messages.js'

/** Little is made there that lives longer than a request. */
const YOUNG_HEAP_MIB = 4

/**
 * @param here the URL of this module
 * @throws Error that says why no thread can start
 */
export function startWorker (workerData: ThreadData, here = import.meta.url): Worker {
  const extension = /\/stores\/thread\/start-worker\.([jt]s)(?:\?|$)/.exec(here)?.[1]
  // A main.js beside a bundle is the program's own.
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
    // A module that the flags of the process preload expects to run once: it may open a port.
    env: { ...process.env, NODE_OPTIONS: '' },
    execArgv: extension === 'js' ? [] : ['--import', import.meta.resolve('tsx')]
  })
}
