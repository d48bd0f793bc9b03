import type { HostileMessages } from '../hostile/hostile.js'
import type { Machine } from './machine.js'
import type { Machines } from './machines.js'
import type { Environment } from './surroundings.js'

/** The parts of the world that faults act on. */
export interface FaultTarget extends Environment {
  readonly machines: Machines
  readonly hostile: HostileMessages
  /**
   * Calls back once, when the next write of the cluster is acknowledged as durable. The returned
   * function cancels that.
   */
  onDurable(cluster: string, then: () => void): () => void
}

export function machineOf (world: FaultTarget, name: string): Machine {
  const machine = world.machines.byName.get(name)
  if (machine === undefined) throw new TypeError(`there is no machine ${name}`)
  return machine
}

/** Schedules a later step of a fault, which is skipped if the world is healed by then. */
export function later (world: FaultTarget, delayMs: number, label: string, run: () => void): void {
  world.scheduler.after(delayMs, label, () => {
    if (!world.winding) run()
  })
}
