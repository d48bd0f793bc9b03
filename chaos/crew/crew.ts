/**
 * The load generator: processes that write thousands of records a second with every workload of the
 * simulation, and check the outcome. Each has its own records, and keeps its history on disk.
 *
 *   start --> chapters, until end() --> the cluster settles --> verdict()
 */
import { join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import type { Model } from '../../sim/model.js'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scope } from '../scope.js'
import { LOAD_GENERATOR } from './chapter.js'
import type { LoadGeneratorConfig, LoadGeneratorTally, LoadGeneratorVerdict } from './crew-process.js'
import { History } from './history.js'

const GENERATOR_PROGRAM = fileOf('../crew/crew-process.js')
/** Forces garbage collection before a load generator process reaches a gibibyte. */
const HEAP_MEBIBYTES = 768
/**
 * The calls of a burst live for a second. A small young generation would copy each of them twice,
 * and a small old one would soon fill up.
 */
const V8_FLAGS = [`--max-old-space-size=${HEAP_MEBIBYTES}`, '--min-semi-space-size=32',
  '--max-semi-space-size=32', '--heap-growing-percent=300']

export interface LoadGeneratorOptions extends Omit<LoadGeneratorConfig, 'name'> {
  readonly members: number
  readonly onTally: (tally: LoadGeneratorTally) => void
}

type LoadGeneratorProcess = SuiteProcess<'begun' | 'ended' | LoadGeneratorTally | LoadGeneratorVerdict>

export class LoadGenerator {
  readonly #scope: Scope
  readonly #options: LoadGeneratorOptions
  readonly #members: LoadGeneratorProcess[] = []

  private constructor (scope: Scope, options: LoadGeneratorOptions) {
    this.#scope = scope
    this.#options = options
  }

  /** Resolves when all are writing; they end with the scope. */
  static async start (scope: Scope, options: LoadGeneratorOptions): Promise<LoadGenerator> {
    const loadGenerator = new LoadGenerator(scope, options)
    await Promise.all(Array.from({ length: options.members }, (_, i) => loadGenerator.begin(i)))
    return loadGenerator
  }

  /** Starts a member, which continues any history under its name. Resolves when it is writing. */
  async begin (i: number): Promise<void> {
    const { members: _, onTally, folder, ...rest } = this.#options
    const name = `${LOAD_GENERATOR}${i}`
    const config: LoadGeneratorConfig = { ...rest, name, folder: join(folder, name) }
    const member: LoadGeneratorProcess = this.#members[i] = new SuiteProcess(GENERATOR_PROGRAM, config, V8_FLAGS)
    this.#scope.teardown(() => member.kill())
    member.onMessage(message => {
      if (typeof message !== 'string' && 'done' in message) onTally(message)
    })
    await member.next(message => message === 'begun')
  }

  /**
   * Kills a member. This requires `mayBeKilled`.
   * @throws Error if the member had already crashed
   */
  async kill (i: number): Promise<void> {
    const member = this.#members[i] as LoadGeneratorProcess
    await member.kill()
    const { how, wasKilled } = await member.ended
    if (!wasKilled) throw new Error(`${LOAD_GENERATOR}${i} exited unexpectedly with ${how}`)
  }

  /** The calls of all chapters, by their names. Call it after `end`, and only for a short run. */
  async chapters (): Promise<Map<string, Model>> {
    const models = new Map<string, Model>()
    for (const i of this.#members.keys()) {
      const history = new History(join(this.#options.folder, `${LOAD_GENERATOR}${i}`))
      for (let n = 0; n < history.chapters; n++) {
        models.set(`${LOAD_GENERATOR}${i}-${n}`, await history.read(n))
      }
    }
    return models
  }

  /** Pauses all members until `work` has settled. */
  async pauseLoadFor<T> (work: Promise<T>): Promise<T> {
    this.#broadcast('rest')
    try {
      return await work
    } finally {
      this.#broadcast('go on')
    }
  }

  #broadcast (what: string): void {
    for (const member of this.#members) member.tell(what)
  }

  /** Ends the writing; resolves when every call has its answer. */
  async end (): Promise<void> {
    const ends = this.#members.map(member => member.next(message => message === 'ended'))
    this.#broadcast('end')
    await Promise.allSettled(ends) // the verdict reports members that have died
  }

  /**
   * Call it once the cluster has settled.
   * @returns the verdict of each member. For a member that has died, the verdict says so
   */
  async verdict (): Promise<LoadGeneratorVerdict[]> {
    const verdicts = this.#members.map(async (member): Promise<LoadGeneratorVerdict> => {
      try {
        return await member.next(message =>
          typeof message !== 'string' && 'problems' in message
        ) as LoadGeneratorVerdict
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
    this.#broadcast('judge')
    return await Promise.all(verdicts)
  }
}
