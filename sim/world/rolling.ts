/**
 * A rolling restart, as a supervisor does it. A node is closed gracefully and restarted, and the
 * next one is closed once the restarted node reports ready (SPEC R24).
 */
import { checkReady } from '../checkers/ready.js'
import { NodeMachine } from './node-machine.js'
import { later, machineOf, type FaultTarget } from './stage.js'

export function roll (world: FaultTarget, names: readonly string[], downMs: number): void {
  const [name = '', ...others] = names
  const machine = machineOf(world, name)
  if (!(machine instanceof NodeMachine)) return
  whenReady(world, machine, () => {
    machine.process?.onEnd(() =>
      later(world, downMs, `start ${name} anew`, () => {
        whenReady(world, machine, () => {
          world.coverage.hit(machine.isInMemory ? 'successor in memory' : 'successor')
          if (others.length === 0) world.coverage.hit('rolled')
          else roll(world, others, downMs)
        })
        machine.start()
      })
    )
    machine.leave()
  })
}

/**
 * Calls back once the node reports ready. It never does if another process takes the name
 * permanently.
 */
function whenReady (world: FaultTarget, machine: NodeMachine, then: () => void): void {
  const { node, process } = machine
  const again = (): void => {
    machine.whenOpen = () => whenReady(world, machine, then)
  }
  if (!machine.up || node === undefined || process === undefined) {
    again()
    return
  }
  let isOver = false
  const once = (run: () => void) => (): void => {
    if (!isOver && !world.winding) run()
    isOver = true
  }
  process.onEnd(once(again))
  process.enter(() => {
    void node.whenReady().then(
      once(() => {
        checkReady(world, machine)
        then()
      }),
      once(again)
    )
  })
}
