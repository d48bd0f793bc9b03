/**
 * A node beside those that the faults are done to. Its caches share a process, a connection and a
 * data directory: that is where the records of one cache could get into another.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type { Scope } from '../scope.js'
import { fileOf, READY_MS } from './millpond.js'
import type { NeighbourOrders } from './neighbour-process.js'

const FILE = fileURLToPath(fileOf('./neighbour-process.js'))

/**
 * Starts the node, and waits until it is ready. It ends with the scope.
 * @param onCrash hears that the node has ended although nobody had ended it
 * @returns a function that kills the node, and waits for its end
 */
export async function startNeighbourNode (
  scope: Scope,
  orders: NeighbourOrders,
  onCrash: (how: string) => void
): Promise<() => Promise<void>> {
  const child = fork(FILE, [JSON.stringify(orders)])
  const over = new AbortController()
  const ended = once(child, 'exit').then(([status, signal]) => {
    const how = `${orders.name} ended by itself with ${String(status ?? signal)}`
    if (!child.killed) onCrash(how)
    over.abort()
  })
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL')
    await ended
  }
  scope.teardown(kill)
  const late = setTimeout(() => over.abort(), READY_MS)
  try {
    const signal = AbortSignal.any([over.signal, scope.signal ?? over.signal])
    await once(child, 'message', { signal })
  } catch (error) {
    if (scope.signal?.aborted === true) throw error
    throw new Error(`${orders.name} has ended, or was not ready after ${READY_MS} ms`, {
      cause: error
    })
  } finally {
    clearTimeout(late)
  }
  return kill
}
