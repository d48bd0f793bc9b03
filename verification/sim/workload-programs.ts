/**
 * Support for custom programs that run in the client processes of a simulated world: it restarts
 * them, and detects when they are idle.
 */
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { Model } from './oracle-registers.js'
import type { Host, WorkloadEnvironment } from './world-interfaces.js'

export interface CustomPrograms {
  /** Called when a node or client has opened on a machine. */
  readonly wentUp: (host: Host) => void
}

/** Accepts every record, because the model does not know what custom programs write. */
export class PermissiveModel extends Model {
  override check (): null {
    return null
  }
}

/** The methods of a cache that change no record. */
const READS: ReadonlySet<PropertyKey> = new Set<keyof Cache>(['get', 'getMany', 'has', 'hasElement',
  'scan', 'query', 'consume', 'handle', 'describeGroup', 'resetGroup', 'forgetGroup', 'flush',
  'close'])
/** A call that completes at once takes no virtual time, so a loop of such calls would never end. */
const MAX_CALLS_AT_ONCE = 100_000

/** Describes what the programs did during a period. A property is absent if no program did that. */
export interface ProgramActivity {
  /** Reads and sleeps. A correct program may continue these for ever. */
  readonly work?: string
  /** Writes and restarts. These must stop eventually. */
  readonly unrest?: string
}

/** Tracks the programs of one run, to detect when they are idle. */
export class ProgramWatch {
  /** The programs that have called their cache. */
  readonly callers = new Set<string>()
  #activity: ProgramActivity = {}

  note (kind: keyof ProgramActivity, what: string): void {
    this.#activity = { ...this.#activity, [kind]: what }
  }

  /** Returns the activity since the last call. */
  take (): ProgramActivity {
    const taken = this.#activity
    this.#activity = {}
    return taken
  }

  /** Wraps a cache so that its calls are tracked. */
  watched (
    cache: Cache,
    program: string,
    world: Pick<WorkloadEnvironment, 'scheduler' | 'fail'>
  ): Cache {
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
          if (++moment.calls <= MAX_CALLS_AT_ONCE) return Reflect.apply(member, target, args)
          world.fail(`${program} must let time pass`, `add a sleep to its loop of ${String(name)}`)
          return new Promise(() => {}) // the loop might catch an error
        }
      }
    })
  }
}

/**
 * Unknown outcomes and closed nodes are caused by faults, so they are not mistakes of the program.
 */
function isPermanentRefusal ({ retryable, changed, code }: MillpondError): boolean {
  return !retryable && changed === 'no' && code !== 'CLOSED'
}

/** How long a supervisor takes to start a program again. */
const RESTART_MS = 50

/**
 * Runs a program in the process of a host until it returns. If it fails with an error that faults
 * can cause in a cache call, it is restarted, as a supervisor would do.
 */
export async function supervised (
  host: Host,
  watch: ProgramWatch,
  program: () => Promise<void>
): Promise<void> {
  for (;;) {
    try {
      await program()
      return
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      if (isPermanentRefusal(error)) {
        throw new Error(`a restart cannot fix ${error.code}: ${error.message}`, { cause: error })
      }
      watch.note('unrest', `${host.name} is still failing with ${error.code}: ${error.message}`)
      await host.process?.sleep(RESTART_MS)
    }
  }
}
