/**
 * Makes a node behave like one of a later release, which sends and accepts only the next envelope
 * version. The module is preloaded before the command, and registers itself as a loader hook, which
 * Node runs on another thread.
 */
import { register, type LoadHook } from 'node:module'
import { isMainThread } from 'node:worker_threads'

const ENVELOPE = /\/replication\/transport\/envelope\.[jt]s$/
const VERSION = /(?<=const VERSION ?= ?)\d+/

if (isMainThread) register(import.meta.url)

/** @throws Error if the envelope module does not declare its version as expected */
export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context)
  if (!ENVELOPE.test(url)) return loaded
  const source = Buffer.from(loaded.source as Uint8Array).toString()
  if (!VERSION.test(source)) throw new Error(`${url} declares no VERSION`)
  return { ...loaded, source: source.replace(VERSION, version => String(Number(version) + 1)) }
}
