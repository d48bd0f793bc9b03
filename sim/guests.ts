/** Programs of others that run in a simulated world, in the processes of its clients. */
import { MillpondError } from '../engine/errors.js'
import type { Cache } from '../node/cache/cache.js'
import { Model } from './model.js'
import type { Host } from './world/surroundings.js'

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

/** The same cache, which tells of each call. */
export function noticingUse (cache: Cache, onUse: () => void): Cache {
  return new Proxy(cache, {
    get (target, name): unknown {
      const member: unknown = Reflect.get(target, name)
      if (typeof member !== 'function') return member
      return (...args: unknown[]): unknown => {
        onUse()
        return Reflect.apply(member, target, args)
      }
    }
  })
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
export async function supervised (host: Host, program: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      await program()
      return
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      if (isRefusedForGood(error)) {
        throw new Error(`no restart mends ${error.code}: ${error.message}`, { cause: error })
      }
      await host.process?.sleep(RESTART_MS)
    }
  }
}
