/**
 * A crash that waits until its machine is up, because a program starts only once its client is
 * open.
 */
import type { Fault } from '../plan/plan.js'
import { later, machineOf, type FaultTarget } from './stage.js'

const RETRY_EVERY_MS = 10

export function crashOnceUp (world: FaultTarget, fault: Extract<Fault, { kind: 'crash' }>): void {
  const machine = machineOf(world, fault.machine)
  if (machine.up) {
    machine.crash()
    later(world, fault.forMs, `start ${machine.name}`, () => machine.start())
  } else later(world, RETRY_EVERY_MS, `crash ${machine.name}`, () => crashOnceUp(world, fault))
}
