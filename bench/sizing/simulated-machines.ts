/** The network and the clock of the simulation, without its faults, and with a count of bytes. */
import { limits as usualLimits, limitsWith } from '../../engine/limits.js'
import type { Wiring } from '../../index.js'
import { SimNetwork } from '../../verification/sim/world-network.js'
import { SimRandom } from '../../verification/sim/random.js'
import { MachineClock, SimProcess, Scheduler } from '../../verification/sim/world-time.js'

/** The first node gives nearly all placement groups away, in one step of the short start. */
const limits = limitsWith({ maxHandOversPerStep: usualLimits.maxGroups })

export class SimulatedMachines {
  readonly scheduler = new Scheduler({ onEvent () {}, afterEvent () {} })
  readonly random = new SimRandom(1)
  /** Sent and received by nodes. */
  bytes = 0
  readonly #network = new SimNetwork({
    limits,
    scheduler: this.scheduler,
    random: this.random.fork('network'),
    maxMessageBytes: limits.maxPartBytes
  })

  /** Lets virtual time pass until the work has ended. */
  async until<T> (work: Promise<T>): Promise<T> {
    let isOver = false
    const end = (): boolean => isOver = true
    work.then(end, end)
    await this.scheduler.run(() => isOver)
    return await work
  }

  pass (forMs: number): Promise<void> {
    return this.until(this.scheduler.sleep(forMs))
  }

  wiringOf (machine: string, isCounted: boolean): Wiring {
    const { scheduler } = this
    const process = new SimProcess({
      machine,
      starts: 1,
      scheduler,
      clock: new MachineClock(scheduler),
      random: this.random.fork(machine),
      clockReadMs: () => 0,
      onRun () {}
    })
    const network = this.#network.of(machine, process)
    const count = (subject: string, bytes: Uint8Array): void => {
      if (isCounted) this.bytes += subject.length + bytes.length
    }
    return {
      limits,
      ports: process.ports,
      network: {
        async connect (name, options) {
          const transport = await network.connect(name, options)
          const publish = transport.publish.bind(transport)
          const subscribe = transport.subscribe.bind(transport)
          transport.publish = (subject, bytes, ...rest) => {
            count(subject, bytes)
            return publish(subject, bytes, ...rest)
          }
          transport.subscribe = (pattern, onMessage) =>
            subscribe(pattern, message => {
              count(message.subject, message.bytes)
              onMessage(message)
            })
          return transport
        }
      }
    }
  }
}
