/**
 * One process of a crew (crew.ts): it writes chapter after chapter beside a firehose, and at the
 * end holds each against the final records. Its memory is that of one chapter, and of the records.
 * One that follows a killed process judges the chapters of that one as well.
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { connect } from '../../node/client.js'
import { SimRandom } from '../../sim/random.js'
import { FailedCalls, type FailuresOfCode } from '../failed-calls.js'
import { peakMebibytes } from '../machines/usage.js'
import { judgeBursts, type BurstsVerdict } from './bursts.js'
import { byRunClock, Chapter, chapterOf, ENDED_MS, placeOf } from './chapter.js'
import { BLOCKS, Firehose, keysOfBlock } from './firehose.js'
import { History } from './history.js'
import { endWithSuite } from '../end-with-suite.js'
import type { NatsAccess } from '../network/logins.js'

export interface CrewOrders {
  readonly name: string
  readonly servers: readonly string[]
  readonly access: NatsAccess
  readonly cluster: string
  readonly cache: string
  readonly replicas: number
  readonly seed: number
  /** When the run began, by the wall clock. */
  readonly beganMs: number
  /** For the history. */
  readonly folder: string
  readonly chapterMs: number
  /** Writes of its firehose per second, at most. */
  readonly ratePerSecond: number
  /** Then it writes each call down before it makes it, and its firehose stays off. */
  readonly mayBeKilled: boolean
}

/** The calls that have ended since the last tally. */
export interface CrewTally {
  readonly done: number
  readonly failed: readonly FailuresOfCode[]
  /** Of a hundred acknowledged writes 99 took no longer; 0 where there was none. */
  readonly p99Ms: number
  /** Answers that may never be given, in words. */
  readonly wrong: readonly string[]
}

export interface CrewVerdict extends BurstsVerdict {
  readonly calls: number
  /** Acknowledged writes of the firehose that a read has shown, before the next one hid them. */
  readonly readBack: number
  readonly chapters: number
  /** The most memory that the process had. */
  readonly peakMebibytes: number
}

const CONNECTIONS = 2
const TALLY_MS = 500
/** Two chapters fit into the memory of a process: one is written down while the next goes on. */
const MOST_CALLS_PER_CHAPTER = 250_000
const LOOK_MS = 200
/** A cluster that gets every record wrong would fill the memory with millions. */
const MOST_PROBLEMS = 20

class CrewMember {
  readonly #orders: CrewOrders
  readonly #history: History
  readonly #wrong: string[] = []
  readonly #ending = new AbortController()
  #isResting = false
  /** Those that were begun, also by earlier processes. */
  #chapters: number
  #chapter: Chapter | undefined
  #calls = 0
  /** Each kind has its own bound: one burst of late writes would hide all wrong reads. */
  readonly #wrongInAll = { late: 0, chapter: 0, firehose: 0, handler: 0 }
  #tookMs: number[] = []
  #failed = new FailedCalls()

  /** For all who write. */
  readonly #ears = {
    mayGoOn: async (): Promise<void> => {
      while (this.#isResting) await sleep(LOOK_MS)
    },
    onDone: (tookMs: number): void => {
      this.#tookMs.push(tookMs)
      if (tookMs > ENDED_MS) this.#found('late', `a write took ${Math.round(tookMs)} ms`)
    },
    onFailed: (call: string, error: Error): void => this.#failed.note(call, error)
  }

  constructor (orders: CrewOrders) {
    this.#orders = orders
    this.#history = new History(orders.folder)
    this.#chapters = this.#history.chapters
  }

  async run (): Promise<void> {
    const { name, cluster, servers, access, cache } = this.#orders
    const clients = await Promise.all(
      Array.from(
        { length: CONNECTIONS },
        (_, i) =>
          connect(
            { cluster, name: `${name}-${i}`, nats: { servers: [...servers], ...access } },
            {
              onEvent: event => {
                if (event.type !== 'handler-failed') return
                this.#found('handler', `a handler of ${name} threw: ${String(event.error)}`)
              }
            }
          )
      )
    )
    const caches = clients.map(client => client.cache(cache))
    const tally = setInterval(() => this.#tell(), TALLY_MS)
    process.on('message', what => {
      if (what === 'end') this.#ending.abort()
      this.#isResting = what === 'rest'
    })
    const firehose = new Firehose({
      ...this.#orders,
      ...this.#ears,
      caches,
      onWrong: mistake => this.#found('firehose', mistake),
      onBurst: burst => this.#history.writeBurst(burst)
    })
    const poured = this.#orders.mayBeKilled ? undefined : firehose.run(this.#ending.signal)
    process.send?.('begun')
    let written = Promise.resolve()
    while (!this.#ending.signal.aborted) {
      const chapter = this.#begin(caches)
      const endsMs = performance.now() + this.#orders.chapterMs
      while (
        !this.#ending.signal.aborted && performance.now() < endsMs &&
        chapter.calls < MOST_CALLS_PER_CHAPTER
      ) await sleep(LOOK_MS)
      // The next chapter begins while the last calls of this one are answered.
      written = written.then(() => this.#write(chapter))
    }
    await Promise.all([written, poured])
    clearInterval(tally)
    this.#tell()
    process.send?.('ended')
    await once(process, 'message') // the cluster has settled
    const verdict = await this.#verdict(caches, firehose)
    // A verdict with many mistakes does not fit into the pipe, and an exit would cut it off.
    await new Promise(resolve => process.send?.(verdict, resolve))
    await Promise.all(clients.map(client => client.close()))
  }

  #begin (caches: readonly Cache[]): Chapter {
    const { name, replicas, seed, mayBeKilled } = this.#orders
    const number = this.#chapters++
    this.#chapter = new Chapter({
      name: `${name}-${number}`,
      random: new SimRandom(seed).fork(`${name} ${number}`),
      limits,
      caches,
      replicas,
      ...this.#ears,
      writeDown: mayBeKilled ? this.#history.follow() : undefined
    })
    return this.#chapter
  }

  /** Ends a chapter, and writes its history down. */
  async #write (chapter: Chapter): Promise<void> {
    await chapter.end()
    this.#takeProblems(chapter)
    if (!this.#orders.mayBeKilled) await this.#history.write(chapter.model)
  }

  #takeProblems (chapter: Chapter | undefined): void {
    for (const mistake of chapter?.problems.splice(0) ?? []) this.#found('chapter', mistake)
  }

  #found (kind: 'late' | 'chapter' | 'firehose' | 'handler', mistake: string): void {
    if (this.#wrongInAll[kind]++ < MOST_PROBLEMS) this.#wrong.push(mistake)
  }

  #tell (): void {
    this.#takeProblems(this.#chapter) // a kill would take them with it
    const tookMs = this.#tookMs.sort((a, b) => a - b)
    const p99Ms = Math.round(tookMs[Math.floor(tookMs.length * 0.99)] ?? 0)
    const wrong = this.#wrong.splice(0).map(mistake => byRunClock(mistake, this.#orders.beganMs))
    const tally: CrewTally = { done: tookMs.length, failed: this.#failed.all, p99Ms, wrong }
    this.#tookMs = []
    this.#failed = new FailedCalls()
    process.send?.(tally)
  }

  async #verdict (caches: readonly Cache[], firehose: Firehose): Promise<CrewVerdict> {
    const { name } = this.#orders
    const cache = caches[0] as Cache
    const ofChapters = await this.#judgeChapters(cache)
    const blocks: Array<Array<Fields | undefined>> = []
    while (blocks.length < BLOCKS) {
      blocks.push(await cache.getMany(keysOfBlock(name, blocks.length)))
    }
    const { problems, ...figures } = await judgeBursts(name, this.#history.readBursts(), blocks)
    const refused = await firehose.writeOnceMore()
    return {
      problems: [ofChapters, problems, refused].flatMap(some => some.slice(0, MOST_PROBLEMS))
        .map(mistake => byRunClock(mistake, this.#orders.beganMs)),
      ...figures,
      calls: this.#calls + firehose.calls,
      readBack: firehose.readBack,
      chapters: this.#history.chapters,
      peakMebibytes: peakMebibytes()
    }
  }

  async #judgeChapters (cache: Cache): Promise<string[]> {
    const problems: string[] = []
    const records = new Map<string, Map<string, Fields>>()
    for await (const { key, fields } of cache.scan()) {
      const owner = chapterOf(key)
      if (!owner.startsWith(`${this.#orders.name}-`)) continue
      const ofChapter = records.get(owner)
      if (ofChapter === undefined) records.set(owner, new Map([[key, fields]]))
      else ofChapter.set(key, fields)
    }
    for (let number = 0; number < this.#chapters; number++) {
      const chapter = `${this.#orders.name}-${number}`
      const place = placeOf(chapter)
      const model = await this.#history.read(number)
      this.#calls += model.ops.length + model.fields.ops.length
      // No acknowledged write is excused. One that missed its write concern may go with any kill.
      model.losses = [{
        place,
        machine: 'any',
        fromMs: -Infinity,
        atMs: Infinity,
        destroyed: false
      }]
      const found = records.get(chapter) ?? new Map<string, Fields>()
      for (const key of new Set([...model.keys(place), ...found.keys()])) {
        const problem = model.judge(place, key, found.get(key), true)
        if (problem !== null) problems.push(problem) // it quotes the calls that show it
      }
      await sleep(0)
    }
    return problems
  }
}

endWithSuite()
await new CrewMember(JSON.parse(process.argv[2] ?? '') as CrewOrders).run()
process.exit(0)
