/** Programs of others that run in a simulated world, in the processes of its clients. */
import { MillpondError } from '../engine/errors.js'
import type { Cache } from '../node/cache/cache.js'
import { Model } from './model.js'
import type { Host, Workplace } from './world/surroundings.js'

export interface Guests {
  /** A node or client is open on this machine. */
  readonly wentUp: (host: Host) => void
}

/** Where guests write, nobody else knows the truth. */
export class OpenModel extends Model {
  override judge (): null {
    return null
  }
}

/** The calls of a cache that change no record. */
const READS: ReadonlySet<PropertyKey> = new Set<keyof Cache>(['get', 'getMany', 'has', 'hasElement',
  'scan', 'query', 'consume', 'handle', 'describeGroup', 'resetGroup', 'forgetGroup', 'flush',
  'close'])
/** Calls that end at once take no virtual time, so a loop of them would keep the thread. */
const MOST_CALLS_AT_ONCE = 100_000

/** The doings of programs over a while, in words; each is left out where no program did so. */
export interface GuestDoings {
  /** Reads and sleeps: a right program may go on with them for ever. */
  readonly work?: string
  /** Writes and restarts: they have to end. */
  readonly unrest?: string
}

/** Watches the programs of one run, to tell when they are at rest. */
export class GuestWatch {
  /** The programs that have called their cache. */
  readonly callers = new Set<string>()
  #doings: GuestDoings = {}

  note (kind: keyof GuestDoings, what: string): void {
    this.#doings = { ...this.#doings, [kind]: what }
  }

  /** The doings since they were last taken. */
  take (): GuestDoings {
    const taken = this.#doings
    this.#doings = {}
    return taken
  }

  /** The same cache, whose calls are noted. */
  watched (cache: Cache, program: string, world: Pick<Workplace, 'scheduler' | 'fail'>): Cache {
    let moment = { atMs: NaN, calls: 0 }
    return new Proxy(cache, {
      get: (target, name): unknown => {
        const member: unknown = Reflect.get(target, name)
        if (typeof member !== 'function') return member
        return (...args: unknown[]): unknown => {
          this.callers.add(program)
          if (READS.has(name)) this.note('work', `${program} is still reading`)
          else {
            this.note(
              'unrest',
              `${program} is still writing; it must stop when isOver() returns true`
            )
          }
          const { nowMs } = world.scheduler
          if (moment.atMs !== nowMs) moment = { atMs: nowMs, calls: 0 }
          if (++moment.calls <= MOST_CALLS_AT_ONCE) return Reflect.apply(member, target, args)
          world.fail(`${program} must let time pass`, `add a sleep to its loop of ${String(name)}`)
          return new Promise(() => {}) // the loop might catch an error
        }
      }
    })
  }
}

/** Faults also leave outcomes unknown and close nodes: neither is a mistake of the program. */
function isRefusedForGood ({ retryable, changed, code }: MillpondError): boolean {
  return !retryable && changed === 'no' && code !== 'CLOSED'
}

/** How long a supervisor takes to start a program again. */
const RESTART_MS = 50

/**
 * Runs a program in the process of a host until it ends by itself. One that fails as a call of a
 * cache may fail under faults is started again, as its supervisor would.
 */
export async function supervised (
  host: Host,
  watch: GuestWatch,
  program: () => Promise<void>
): Promise<void> {
  for (;;) {
    try {
      await program()
      return
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      if (isRefusedForGood(error)) {
        throw new Error(`a restart cannot fix ${error.code}: ${error.message}`, { cause: error })
      }
      watch.note('unrest', `${host.name} is still failing with ${error.code}: ${error.message}`)
      await host.process?.sleep(RESTART_MS)
    }
  }
}
