/**
 * A node beside those that faults target. Its caches share a process, a connection and a data
 * directory, which is where records could leak from one cache into another.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Scope } from '../scope.js'
import { fileOf, READY_MS } from './millpond.js'
import type { NeighbourConfig } from './neighbour-process.js'
import { SuiteProcess } from './suite-process.js'

const FILE = fileOf('./neighbour-process.js')

/**
 * Starts the node, and waits until it is ready. It ends with the scope.
 * @param onCrash is called if the node exits unexpectedly
 * @returns a function that kills the node, and waits for its exit
 */
export async function startNeighbourNode (
  scope: Scope,
  config: NeighbourConfig,
  onCrash: (how: string) => void
): Promise<() => Promise<void>> {
  const node = new SuiteProcess(FILE, config)
  void node.ended.then(({ how, wasKilled }) => {
    if (!wasKilled) onCrash(`${config.name} exited unexpectedly with ${how}`)
  })
  const kill = (): Promise<void> => node.kill()
  scope.teardown(kill)
  const late = sleep(READY_MS, 'late', { ref: false, signal: scope.signal })
  if (await Promise.race([node.next(), late]) === 'late') {
    throw new Error(`${config.name} was not ready after ${READY_MS} ms`)
  }
  return kill
}
