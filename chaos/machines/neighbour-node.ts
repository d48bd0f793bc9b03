/**
 * A node beside those that the faults are done to. Its caches share a process, a connection and a
 * data directory: that is where the records of one cache could get into another.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Scope } from '../scope.js'
import { fileOf, READY_MS } from './millpond.js'
import type { NeighbourOrders } from './neighbour-process.js'
import { SuiteProcess } from './suite-process.js'

const FILE = fileOf('./neighbour-process.js')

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
  const node = new SuiteProcess(FILE, orders)
  void node.ended.then(({ how, wasKilled }) => {
    if (!wasKilled) onCrash(`${orders.name} exited unexpectedly with ${how}`)
  })
  const kill = (): Promise<void> => node.kill()
  scope.teardown(kill)
  const late = sleep(READY_MS, 'late', { ref: false, signal: scope.signal })
  if (await Promise.race([node.next(), late]) === 'late') {
    throw new Error(`${orders.name} was not ready after ${READY_MS} ms`)
  }
  return kill
}
