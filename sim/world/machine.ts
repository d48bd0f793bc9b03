/** The base of node and client machines. */
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondEvent } from '../../node/events.js'
import type { Inside } from '../../node/inside.js'
import { watchHeartbeats } from '../run/heard-beats.js'
import { MachineClock, SimProcess } from './process.js'
import type { Host, Environment } from './surroundings.js'

/** The interval between the pauses of a slow start. */
const SLOW_STEP_MS = 20

export abstract class Machine implements Host {
  readonly clock: MachineClock
  process: SimProcess | undefined
  /** The internals of the running node or client, for checkers. Set before it has joined. */
  inside: Inside | undefined
  /** Set while the node or client is open. */
  cacheOf: ((name: string) => Cache) | undefined
  #incarnations = 0

  constructor (readonly world: Environment, readonly cluster: string, readonly name: string) {
    this.clock = new MachineClock(world.scheduler)
  }

  get up (): boolean {
    return this.cacheOf !== undefined && this.process?.alive === true
  }
  get life (): number {
    return this.#incarnations
  }

  /**
   * The work that each read of the clock represents, in milliseconds. Above 0 on a busy machine.
   */
  lookMs = 0

  /** Set on a machine that is gone for good. */
  retired = false

  start (): void {
    if (this.retired || this.process?.alive === true) return
    const life = ++this.#incarnations
    const process = new SimProcess({
      machine: this.name,
      life,
      scheduler: this.world.scheduler,
      clock: this.clock,
      random: this.world.random.fork(`process ${this.name} ${life}`),
      lookMs: () => this.lookMs,
      onRun: () => this.world.ran(this)
    })
    this.process = process
    process.onEnd(() => {
      this.cacheOf = undefined
      this.inside = undefined
    })
    this.world.startPausesMs(this.name).forEach((pauseMs, i) =>
      process.ports.timers.after(i * SLOW_STEP_MS, () => process.pause(pauseMs))
    )
    process.enter(() => {
      void this.open(process).catch((error: unknown) =>
        this.world.fail('starting', `${process.label}: ${String(error)}`)
      )
    })
  }

  /** Opens the node or client of this machine; resolves when it is up. */
  protected abstract open (process: SimProcess): Promise<void>

  crash (): void {
    if (this.process?.alive !== true) return
    this.beforeCrash()
    this.process.crash()
  }

  abstract afterRun (): void

  /** Notes which writes are about to be lost. */
  protected beforeCrash (): void {}

  protected attachInside (inside: Inside): void {
    this.inside = inside
    watchHeartbeats(this.world, this.name, inside)
  }

  protected onEvent (event: MillpondEvent): void {
    this.world.reported(this, event)
  }
}
