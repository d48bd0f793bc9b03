/**
 * Processes that write thousands of records a second, with every workload of the simulation, and
 * judge what is left of it. Each has records of its own, and its history on disk.
 *
 *   start --> chapters, until end() --> the cluster settles --> verdict()
 */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { messageOf } from '../../engine/base/thrown.js'
import type { NodeLoss } from '../machines/losses.js'
import { fileOf } from '../machines/millpond.js'
import type { Scope } from '../scope.js'
import { CREW } from './chapter.js'
import type { CrewOrders, CrewTally, CrewVerdict } from './crew-process.js'

const FILE = fileURLToPath(fileOf('../crew/crew-process.js'))
/** Memory that could be freed is, before a process of the crew has taken a gibibyte. */
const HEAP_MEBIBYTES = 768
/** The calls of a burst live for a second: in a small young generation each is copied twice. */
const V8_FLAGS = [`--max-old-space-size=${HEAP_MEBIBYTES}`, '--min-semi-space-size=32',
  '--max-semi-space-size=32']

export interface CrewOptions extends Omit<CrewOrders, 'name'> {
  readonly members: number
  readonly onTally: (tally: CrewTally) => void
}

export class Crew {
  readonly #members: readonly ChildProcess[]
  /** Rejects when a member ends. */
  readonly #over = new Map<ChildProcess, Promise<never>>()

  private constructor (members: readonly ChildProcess[]) {
    this.#members = members
    for (const member of members) {
      const over = ended(member)
      over.catch(() => {}) // they end in the end
      member.on('error', () => {}) // it is gone, which `over` says
      this.#over.set(member, over)
    }
  }

  /** Resolves when all are writing; they end with the scope. */
  static async start (scope: Scope, options: CrewOptions): Promise<Crew> {
    const { members, onTally, folder, ...rest } = options
    const crew = new Crew(Array.from({ length: members }, (_, i) => {
      const name = `${CREW}${i}`
      const orders: CrewOrders = { ...rest, name, folder: join(folder, name) }
      const member = fork(FILE, [JSON.stringify(orders)], {
        execArgv: [...process.execArgv, ...V8_FLAGS]
      })
      scope.teardown(() => member.kill('SIGKILL'))
      return member
    }))
    await Promise.all(crew.#members.map(member => crew.#heard(member, 'begun')))
    for (const member of crew.#members) {
      member.on('message', (said: string | CrewTally | CrewVerdict) => {
        if (typeof said !== 'string' && 'done' in said) onTally(said)
      })
    }
    return crew
  }

  /** No member begins a call until the work has ended. */
  async restFor<T> (work: Promise<T>): Promise<T> {
    this.#tell('rest')
    try {
      return await work
    } finally {
      this.#tell('go on')
    }
  }

  #tell (what: string | readonly NodeLoss[]): void {
    for (const member of this.#members) if (member.connected) member.send(what)
  }

  /** Ends the writing; resolves when every call has its answer. */
  async end (): Promise<void> {
    const ends = this.#members.map(member => this.#heard(member, 'ended'))
    this.#tell('end')
    await Promise.allSettled(ends) // the verdict tells of those that are gone
  }

  /**
   * Call it once the cluster has settled.
   * @param losses what nodes may have lost meanwhile
   * @returns the verdict of each member; that of one that is gone says so
   */
  async verdict (losses: readonly NodeLoss[]): Promise<CrewVerdict[]> {
    const verdicts = this.#members.map(async (member): Promise<CrewVerdict> => {
      try {
        const said = await Promise.race([once(member, 'message'), this.#over.get(member)]) as [
          CrewVerdict
        ]
        return said[0]
      } catch (error) {
        const problems = [`nobody judged what it wrote: ${messageOf(error)}`]
        return { problems, allowedLosses: {}, calls: 0, readBack: 0, chapters: 0, peakMebibytes: 0 }
      }
    })
    this.#tell(losses)
    return await Promise.all(verdicts)
  }

  /** Waits until a member has said this. @throws Error when it ends instead */
  async #heard (member: ChildProcess, word: string): Promise<void> {
    const heard = new Promise<void>(resolve => {
      const listen = (said: unknown): void => {
        if (said !== word) return
        member.off('message', listen)
        resolve()
      }
      member.on('message', listen)
    })
    await Promise.race([heard, this.#over.get(member)])
  }
}

async function ended (member: ChildProcess): Promise<never> {
  const [status, signal] = await once(member, 'exit') as [number | null, string | null]
  throw new Error(`a process of the crew ended with ${status ?? signal}`)
}
