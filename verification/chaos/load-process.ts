/**
 * One process of the load generator (load-generator.ts). It runs one chapter after another beside a
 * firehose, and finally checks each against the final records. It needs memory only for one chapter
 * and those records. A process that replaces a killed one also checks the chapters of its
 * predecessor.
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { connect } from '../../node/client.js'
import { SimRandom } from '../sim/random.js'
import { FailedCalls, type FailuresOfCode } from './findings.js'
import { peakMebibytes } from './cluster-nodes.js'
import { checkBursts, type BurstsVerdict, byRunClock, Chapter, chapterOf, ENDED_MS, placeOf, BLOCKS,
  Firehose, keysOfBlock, History } from './load-workloads.js'
import { endWithSuite } from './suite-process.js'
import type { NatsAccess } from './network-nats.js'

export interface LoadGeneratorConfig {
  readonly name: string
  readonly servers: readonly string[]
  readonly access: NatsAccess
  readonly cluster: string
  readonly cache: string
  readonly replicas: number
  readonly seed: number
  /** When the run began, by the wall clock. */
  readonly beganMs: number
  /** The folder for the history. */
  readonly folder: string
  readonly chapterMs: number
  /** Writes of its firehose per second, at most. */
  readonly ratePerSecond: number
  /** If true, each call is written to disk before it is made, and the firehose stays off. */
  readonly mayBeKilled: boolean
}

/** The calls that have ended since the last tally. */
export interface LoadGeneratorTally {
  readonly done: number
  readonly failed: readonly FailuresOfCode[]
  /** The 99th percentile of the latency of acknowledged writes, or 0 if there were none. */
  readonly p99Ms: number
  /** A message for each answer that violates a guarantee. */
  readonly wrong: readonly string[]
}

export interface LoadGeneratorVerdict extends BurstsVerdict {
  readonly calls: number
  /** Acknowledged writes of the firehose that a read confirmed before they were overwritten. */
  readonly readBack: number
  readonly chapters: number
  /** The most memory that the process had. */
  readonly peakMebibytes: number
}

const CONNECTIONS = 2
const TALLY_MS = 500
/** Two chapters must fit into memory, because one is saved while the next one runs. */
const MAX_CALLS_PER_CHAPTER = 250_000
const POLL_MS = 200
/** A cluster that gets every record wrong would otherwise fill the memory with messages. */
const MAX_PROBLEMS = 20

class LoadGeneratorMember {
  readonly #config: LoadGeneratorConfig
  readonly #history: History
  readonly #wrong: string[] = []
  readonly #ending = new AbortController()
  #isPaused = false
  /** The number of chapters begun, including those of earlier processes. */
  #chapters: number
  #chapter: Chapter | undefined
  #calls = 0
  /** Each kind has its own limit, or one burst of late writes would hide all wrong reads. */
  readonly #wrongInAll = { late: 0, chapter: 0, firehose: 0, handler: 0 }
  #tookMs: number[] = []
  #failed = new FailedCalls()

  /** The callbacks that all writers share. */
  readonly #callbacks = {
    mayGoOn: async (): Promise<void> => {
      while (this.#isPaused) await sleep(POLL_MS)
    },
    onDone: (tookMs: number): void => {
      this.#tookMs.push(tookMs)
      if (tookMs > ENDED_MS) this.#found('late', `a write took ${Math.round(tookMs)} ms`)
    },
    onFailed: (call: string, error: Error): void => this.#failed.note(call, error)
  }

  constructor (config: LoadGeneratorConfig) {
    this.#config = config
    this.#history = new History(config.folder)
    this.#chapters = this.#history.chapters
  }

  async run (): Promise<void> {
    const { name, cluster, servers, access, cache } = this.#config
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
    const tally = setInterval(() => this.#sendTally(), TALLY_MS)
    process.on('message', what => {
      if (what === 'end') this.#ending.abort()
      this.#isPaused = what === 'rest'
    })
    const firehose = new Firehose({
      ...this.#config,
      ...this.#callbacks,
      caches,
      onWrong: mistake => this.#found('firehose', mistake),
      onBurst: burst => this.#history.writeBurst(burst)
    })
    const firehoseEnded = this.#config.mayBeKilled ? undefined : firehose.run(this.#ending.signal)
    process.send?.('begun')
    let written = Promise.resolve()
    while (!this.#ending.signal.aborted) {
      const chapter = this.#begin(caches)
      const endsMs = performance.now() + this.#config.chapterMs
      while (
        !this.#ending.signal.aborted && performance.now() < endsMs &&
        chapter.calls < MAX_CALLS_PER_CHAPTER
      ) await sleep(POLL_MS)
      // The next chapter begins while the last calls of this one are answered.
      written = written.then(() => this.#write(chapter))
    }
    await Promise.all([written, firehoseEnded])
    clearInterval(tally)
    this.#sendTally()
    process.send?.('ended')
    await once(process, 'message') // the cluster has settled
    const verdict = await this.#verdict(caches, firehose)
    // A verdict with many violations does not fit into the pipe, and exiting would cut it off.
    await new Promise(resolve => process.send?.(verdict, resolve))
    await Promise.all(clients.map(client => client.close()))
  }

  #begin (caches: readonly Cache[]): Chapter {
    const { name, replicas, seed, mayBeKilled } = this.#config
    const number = this.#chapters++
    this.#chapter = new Chapter({
      name: `${name}-${number}`,
      random: new SimRandom(seed).fork(`${name} ${number}`),
      limits,
      caches,
      replicas,
      ...this.#callbacks,
      writeDown: mayBeKilled ? this.#history.follow() : undefined
    })
    return this.#chapter
  }

  /** Ends a chapter, and saves its history. */
  async #write (chapter: Chapter): Promise<void> {
    await chapter.end()
    this.#takeProblems(chapter)
    if (!this.#config.mayBeKilled) await this.#history.write(chapter.model)
  }

  #takeProblems (chapter: Chapter | undefined): void {
    for (const mistake of chapter?.problems.splice(0) ?? []) this.#found('chapter', mistake)
  }

  #found (kind: 'late' | 'chapter' | 'firehose' | 'handler', mistake: string): void {
    if (this.#wrongInAll[kind]++ < MAX_PROBLEMS) this.#wrong.push(mistake)
  }

  #sendTally (): void {
    this.#takeProblems(this.#chapter) // a kill would lose them
    const tookMs = this.#tookMs.sort((a, b) => a - b)
    const p99Ms = Math.round(tookMs[Math.floor(tookMs.length * 0.99)] ?? 0)
    const wrong = this.#wrong.splice(0).map(mistake => byRunClock(mistake, this.#config.beganMs))
    const tally: LoadGeneratorTally = {
      done: tookMs.length,
      failed: this.#failed.all,
      p99Ms,
      wrong
    }
    this.#tookMs = []
    this.#failed = new FailedCalls()
    process.send?.(tally)
  }

  async #verdict (caches: readonly Cache[], firehose: Firehose): Promise<LoadGeneratorVerdict> {
    const { name } = this.#config
    const cache = caches[0] as Cache
    const ofChapters = await this.#checkChapters(cache)
    const blocks: Array<Array<Fields | undefined>> = []
    while (blocks.length < BLOCKS) {
      blocks.push(await cache.getMany(keysOfBlock(name, blocks.length)))
    }
    const { problems, ...figures } = await checkBursts(name, this.#history.readBursts(), blocks)
    const refused = await firehose.writeOnceMore()
    return {
      problems: [ofChapters, problems, refused].flatMap(some => some.slice(0, MAX_PROBLEMS))
        .map(mistake => byRunClock(mistake, this.#config.beganMs)),
      ...figures,
      calls: this.#calls + firehose.calls,
      readBack: firehose.readBack,
      chapters: this.#history.chapters,
      peakMebibytes: peakMebibytes()
    }
  }

  async #checkChapters (cache: Cache): Promise<string[]> {
    const problems: string[] = []
    const records = new Map<string, Map<string, Fields>>()
    for await (const { key, fields } of cache.scan()) {
      const owner = chapterOf(key)
      if (!owner.startsWith(`${this.#config.name}-`)) continue
      const ofChapter = records.get(owner)
      if (ofChapter === undefined) records.set(owner, new Map([[key, fields]]))
      else ofChapter.set(key, fields)
    }
    for (let number = 0; number < this.#chapters; number++) {
      const chapter = `${this.#config.name}-${number}`
      const place = placeOf(chapter)
      const model = await this.#history.read(number)
      this.#calls += model.ops.length + model.fields.ops.length
      // No acknowledged write may be lost. One that missed its write concern may be lost in any
      // kill.
      model.losses = [{
        place,
        machine: 'any',
        fromMs: -Infinity,
        atMs: Infinity,
        destroyed: false
      }]
      const found = records.get(chapter) ?? new Map<string, Fields>()
      for (const key of new Set([...model.keys(place), ...found.keys()])) {
        const problem = model.check(place, key, found.get(key), true)
        if (problem !== null) problems.push(problem) // it quotes the calls that prove it
      }
      await sleep(0)
    }
    return problems
  }
}

endWithSuite()
await new LoadGeneratorMember(JSON.parse(process.argv[2] ?? '') as LoadGeneratorConfig).run()
process.exit(0)
