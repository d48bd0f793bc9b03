/** A crash that waits for its victim: a program begins only once its client is open. */
import type { Fault } from '../plan/plan.js'
import { later, machineOf, type Stage } from './stage.js'

const LOOK_EVERY_MS = 10

export function crashAtWork (stage: Stage, fault: Extract<Fault, { kind: 'crash' }>): void {
  const machine = machineOf(stage, fault.machine)
  if (machine.up) {
    machine.crash()
    later(stage, fault.forMs, `start ${machine.name}`, () => machine.start())
  } else later(stage, LOOK_EVERY_MS, `crash ${machine.name}`, () => crashAtWork(stage, fault))
}
