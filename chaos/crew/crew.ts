/**
 * Processes that write thousands of records a second, with every workload of the simulation, and
 * judge what is left of it. Each has records of its own, and its history on disk.
 *
 *   start --> chapters, until end() --> the cluster settles --> verdict()
 */
import { join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import type { Model } from '../../sim/model.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { CREW } from './chapter.js'
import type { CrewOrders, CrewTally, CrewVerdict } from './crew-process.js'
import { History } from './history.js'

const FILE = fileOf('../crew/crew-process.js')
/** Memory that could be freed is, before a process of the crew has taken a gibibyte. */
const HEAP_MEBIBYTES = 768
/**
 * The calls of a burst live for a second. In a small young generation each is copied twice, and a
 * small old one is soon full of them.
 */
const V8_FLAGS = [`--max-old-space-size=${HEAP_MEBIBYTES}`, '--min-semi-space-size=32',
  '--max-semi-space-size=32', '--heap-growing-percent=300']

export interface CrewOptions extends Omit<CrewOrders, 'name'> {
  readonly members: number
  readonly onTally: (tally: CrewTally) => void
}

type CrewProcess = SuiteProcess<'begun' | 'ended' | CrewTally | CrewVerdict>

export class Crew {
  readonly #scope: Scope
  readonly #options: CrewOptions
  readonly #members: CrewProcess[] = []

  private constructor (scope: Scope, options: CrewOptions) {
    this.#scope = scope
    this.#options = options
  }

  /** Resolves when all are writing; they end with the scope. */
  static async start (scope: Scope, options: CrewOptions): Promise<Crew> {
    const crew = new Crew(scope, options)
    await Promise.all(Array.from({ length: options.members }, (_, i) => crew.begin(i)))
    return crew
  }

  /** Starts a member, on the history that its name left. Resolves when it is writing. */
  async begin (i: number): Promise<void> {
    const { members: _, onTally, folder, ...rest } = this.#options
    const name = `${CREW}${i}`
    const orders: CrewOrders = { ...rest, name, folder: join(folder, name) }
    const member: CrewProcess = this.#members[i] = new SuiteProcess(FILE, orders, V8_FLAGS)
    this.#scope.teardown(() => member.kill())
    member.onMessage(said => {
      if (typeof said !== 'string' && 'done' in said) onTally(said)
    })
    await member.next(said => said === 'begun')
  }

  /** Ends a member without warning; it needs `mayBeKilled`. @throws Error where it had crashed */
  async kill (i: number): Promise<void> {
    const member = this.#members[i] as CrewProcess
    await member.kill()
    const { how, wasKilled } = await member.ended
    if (!wasKilled) throw new Error(`${CREW}${i} exited unexpectedly with ${how}`)
  }

  /** The calls of all chapters, by their names. Call it after `end`, and only for a short run. */
  async chapters (): Promise<Map<string, Model>> {
    const models = new Map<string, Model>()
    for (const i of this.#members.keys()) {
      const history = new History(join(this.#options.folder, `${CREW}${i}`))
      for (let n = 0; n < history.chapters; n++) {
        models.set(`${CREW}${i}-${n}`, await history.read(n))
      }
    }
    return models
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

  #tell (what: string): void {
    for (const member of this.#members) member.tell(what)
  }

  /** Ends the writing; resolves when every call has its answer. */
  async end (): Promise<void> {
    const ends = this.#members.map(member => member.next(said => said === 'ended'))
    this.#tell('end')
    await Promise.allSettled(ends) // the verdict tells of those that are gone
  }

  /**
   * Call it once the cluster has settled.
   * @returns the verdict of each member; that of one that is gone says so
   */
  async verdict (): Promise<CrewVerdict[]> {
    const verdicts = this.#members.map(async (member): Promise<CrewVerdict> => {
      try {
        return await member.next(said =>
          typeof said !== 'string' && 'problems' in said
        ) as CrewVerdict
      } catch (error) {
        const problems = [`its writes were not checked: ${messageOf(error)}`]
        return {
          problems,
          calls: 0,
          readBack: 0,
          missed: 0,
          chapters: 0,
          peakMebibytes: 0
        }
      }
    })
    this.#tell('judge')
    return await Promise.all(verdicts)
  }
}
