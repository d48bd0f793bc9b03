/**
 * What a process of the load generator writes, and how that is recorded for the final check. There
 * are two kinds of work: chapters, and a firehose of plain overwrites.
 *
 * A chapter is one period in which a process runs the workloads of the simulation against the real
 * cluster, on records that no other chapter writes. Its model records the calls and their outcomes.
 */
import { appendFileSync, createReadStream, existsSync, mkdirSync } from 'node:fs'
import { appendFile, mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { DEFAULT_CONCERN } from '../../replication/deltas/write-concern.js'
import type { FieldOp } from '../sim/oracle-fields.js'
import { Model, valueOf, type Op } from '../sim/oracle-registers.js'
import type { SimRandom } from '../sim/random.js'
import { Writer } from '../sim/workload-writer.js'
import { WRITES, type WritesPlan } from '../sim/workload-writes.js'
import type { WorkHost, WorkloadEnvironment } from '../sim/world-interfaces.js'
import { START_MS } from '../sim/world-time.js'
import { outcomeOfFailure } from '../sim/oracle-rules.js'

export interface ChapterOptions {
  readonly name: string
  readonly random: SimRandom
  readonly limits: Limits
  /** The cache handle of each connection of the process. */
  readonly caches: readonly Cache[]
  /** The replica count of the cache, which is passed on to the workloads. */
  readonly replicas: number
  /** Awaited after each pause of a loop. */
  readonly mayGoOn: () => Promise<void>
  /** Called for each acknowledged write, with its latency. */
  readonly onDone: (tookMs: number) => void
  /** Called for each failed call, with its description. */
  readonly onFailed: (call: string, error: Error) => void
  /** Called with the model before each call is sent, and right after each answer. */
  readonly writeDown?: ((model: Model) => void) | undefined
}

/**
 * For each workload: the number of loops, the pause between two writes of a loop, and the number of
 * keys. These writes are not batched, and cost the cluster several times as much as those of a
 * firehose.
 */
const LOOPS: ReadonlyArray<
  readonly [kind: WritesPlan['kind'], loops: number, pauseMs: number, keys: number]
> = [
  ['inserts', 2, 600, 0],
  ['registers', 2, 180, 40],
  ['revive', 1, 180, 20],
  ['pieces', 2, 120, 0],
  ['hot', 1, 180, 0],
  ['counters', 2, 180, 200],
  ['sets', 1, 360, 10],
  ['bounds', 1, 180, 10],
  ['sequenced', 1, 180, 10],
  ['indexed', 1, 180, 40],
  ['expiring', 1, 900, 0],
  ['reads', 1, 450, 0]
]
const CACHE = 'c'
const WRITE_TIMEOUT_MS = 8000
/** An increment with an id makes four calls at most, one after the other. */
export const ENDED_MS = 5 * WRITE_TIMEOUT_MS
const POLL_MS = 100

/** The prefix of all chapter names, and so of the keys of their records. */
export const LOAD_GENERATOR = 'crew'

/** Whether a record belongs to a load generator. Other writers use the same cache. */
export function isOfLoadGenerator (key: string): boolean {
  return key.startsWith(LOAD_GENERATOR)
}

/** The place under which the model of this chapter keeps its records. */
export const placeOf = (chapter: string): string => `${chapter}/${CACHE}`

/** The name of the chapter that has written a record of a load generator. */
export const chapterOf = (key: string): string => key.split('.', 1)[0] ?? ''

/** Converts a wall-clock time to the clock of the model. */
export const modelMs = (wallMs: number): number => wallMs - START_MS
const nowModelMs = (): number => modelMs(performance.timeOrigin + performance.now())

/** Converts the times in a message of the model to the clock of the fault log. */
export function byRunClock (mistake: string, beganWallMs: number): string {
  return mistake.replaceAll(
    /(?<=(?:submitted|acked) at )-?\d+\.\d/g,
    atMs => String(Math.round(Number(atMs) - modelMs(beganWallMs)))
  )
}

export class Chapter implements WorkloadEnvironment {
  readonly limits: Limits
  readonly model = new Model()
  readonly problems: string[] = []
  readonly coverage = { hit (): void {} }
  readonly callFailed: ChapterOptions['onFailed']
  readonly acknowledged: (id: number) => void
  readonly operated: (tookMs: number) => void
  readonly lagMs = 1000
  winding = false
  /** A workload that wakes after the end makes no call, because the history would lack it. */
  #isEnded = false
  readonly #name: string
  readonly #loops: Array<Promise<void>>

  constructor (options: ChapterOptions) {
    const { name, random, limits, replicas, onDone, onFailed, mayGoOn } = options
    const writeDown = (): void => options.writeDown?.(this.model)
    const caches = options.writeDown === undefined
      ? options.caches
      : options.caches.map(cache => beforeEachCall(cache, writeDown))
    this.acknowledged = id => {
      const { ackedMs = 0, submittedMs = 0 } = this.model.ops[id] ?? {}
      this.operated(ackedMs - submittedMs)
    }
    // A workload reports an answer before it has fully recorded it in the model.
    this.operated = tookMs => {
      queueMicrotask(writeDown)
      onDone(tookMs)
    }
    this.callFailed = (call, error) => {
      queueMicrotask(writeDown)
      onFailed(call, error)
    }
    this.limits = limits
    this.#name = name
    this.#loops = LOOPS.flatMap(([kind, loops, pauseMs, keys], i) =>
      Array.from({ length: loops }, async (_, n) => {
        const id = i * 100 + n
        const writer = new Writer(
          this,
          this.#hostOf(caches[id % caches.length] as Cache, mayGoOn),
          random.fork(`${kind} ${n}`),
          {
            cache: CACHE,
            replicas,
            timeoutMs: WRITE_TIMEOUT_MS,
            concerns: [DEFAULT_CONCERN]
          }
        )
        const plan: WritesPlan = { kind, host: name, id, cache: CACHE, pauseMs, keys }
        await WRITES[kind](writer, plan)
      })
    )
  }

  #hostOf (cache: Cache, mayGoOn: () => Promise<void>): WorkHost {
    const isEnded = (): boolean => this.#isEnded
    return {
      cluster: this.#name,
      name: this.#name,
      starts: 1,
      process: {
        sleep: async ms => {
          await sleep(ms)
          await mayGoOn()
        },
        enter: run => run()
      },
      get cacheOf () {
        return isEnded() ? undefined : () => cache
      },
      inside: undefined
    }
  }

  get calls (): number {
    return this.model.ops.length + this.model.fields.ops.length
  }

  get place (): string {
    return placeOf(this.#name)
  }

  /**
   * Stops writing, and resolves when every call has been answered or is overdue. A loop first
   * finishes its burst, which takes several timeouts in an outage, so each write has its own
   * deadline.
   */
  async end (): Promise<void> {
    this.winding = true
    const loopsEnded = Promise.all(this.#loops).then(() => true)
    let busyMs = nowModelMs()
    for (;;) {
      const haveEnded = await Promise.race([loopsEnded, sleep(0, false)])
      const openCalls = [...this.model.ops, ...this.model.fields.ops]
        .filter(({ outcome }) => outcome === 'open')
      if (haveEnded && openCalls.length === 0) break
      const nowMs = nowModelMs()
      if (openCalls.length > 0) busyMs = nowMs
      const late = openCalls.find(({ submittedMs }) => nowMs - submittedMs > ENDED_MS)
      if (late !== undefined || nowMs - busyMs > ENDED_MS) {
        const call = late === undefined ? `a read of ${this.#name}` : `a write of ${late.key}`
        this.fail('a call ends within its timeout', `${call} has not ended after ${ENDED_MS} ms`)
        break
      }
      await sleep(POLL_MS)
    }
    this.#isEnded = true
  }

  get scheduler (): { readonly nowMs: number } {
    return { nowMs: nowModelMs() }
  }

  fail (invariant: string, detail: string): void {
    this.problems.push(`${invariant}: ${detail}`)
  }

  /** Other processes and chapters write into the same cache. */
  isForeign (key: string): boolean {
    return !key.startsWith(`${this.#name}.`)
  }

  /** Nodes in other processes cannot be inspected. */
  replicasOf (): readonly [] {
    return []
  }

  hostsOf (): readonly [] {
    return []
  }
}

function beforeEachCall (cache: Cache, before: () => void): Cache {
  return new Proxy(cache, {
    get (target, name) {
      const value: unknown = Reflect.get(target, name)
      if (typeof value !== 'function') return value
      return (...args: unknown[]): unknown => {
        before()
        return Reflect.apply(value, target, args)
      }
    }
  })
}

/*
 * The history of a firehose, and its check. A burst writes one block of records and takes one line
 * on disk, so ten million writes fit into a few dozen megabytes. Every acknowledged write must
 * survive every fault.
 */

/** A number is the milliseconds after which the write was acknowledged. */
type Answer = number | 'unchanged' | 'unknown' | 'left out'

export interface Burst {
  readonly block: number
  /** Counts from 1 across all blocks. The burst writes it into each record as a field. */
  readonly round: number
  /** By the clock of the model. */
  readonly submittedMs: number
  /** When the read before the puts began. Default: `submittedMs`. */
  readonly readMs?: number
  /** By record. */
  readonly answers: readonly Answer[]
  /** For each skipped record, the round that the read returned. Default: 0, for none. */
  readonly shown?: Readonly<Record<number, number>>
}

export interface BurstsVerdict {
  readonly problems: readonly string[]
  /** Reads that did not show the last acknowledged write of a record. */
  readonly missed: number
}

/**
 * No replica may serve reads without an acknowledged write for this long. The longest partition
 * lasts 17 s.
 */
const MAX_MISSED_MS = 60_000
/** Acknowledged writes to remember per record, which covers 3 minutes at the default rate. */
const MAX_REMEMBERED = 16

/**
 * @param name the prefix of the keys
 * @param blocks the final records, by block and record
 */
export async function checkBursts (
  name: string,
  bursts: AsyncIterable<Burst> | Iterable<Burst>,
  blocks: ReadonlyArray<ReadonlyArray<Fields | undefined>>
): Promise<BurstsVerdict> {
  const problems: string[] = []
  /** A message for each record that no call accounts for so far. */
  const unexplained = new Map<string, string>()
  for (const [block, records] of blocks.entries()) {
    for (const [record, fields] of records.entries()) {
      const key = keyOf(name, block, record)
      if (fields !== undefined) unexplained.set(key, `${key} is ${JSON.stringify(fields)}`)
    }
  }
  const reads = new MissedReads(name)
  for await (const burst of bursts) {
    const { block, round, submittedMs, answers } = burst
    problems.push(...reads.judge(burst))
    for (const [record, answer] of answers.entries()) {
      const fields = blocks[block]?.[record]
      const shown = roundOf(fields)
      if (shown > round || answer === 'left out' || answer === 'unchanged') continue
      const key = keyOf(name, block, record)
      if (shown === round && fields?.['record'] === record) unexplained.delete(key)
      if (shown === round || answer === 'unknown') continue
      problems.push(
        `${key} is stale: it shows round ${shown}; round ${round} was submitted at ` +
          `${submittedMs.toFixed(1)}, and acked at ${ackedMsOf(burst, record).toFixed(1)}`
      )
    }
  }
  for (const what of unexplained.values()) problems.push(`${what}, which no call may have written`)
  return { problems, missed: reads.count }
}

/** Finds reads before a burst that missed a write, even if the write is there in the end. */
class MissedReads {
  count = 0
  readonly #name: string
  /** By block and record, the latest acknowledged bursts that have not been reported as missed. */
  readonly #acked: Burst[][][] = []

  constructor (name: string) {
    this.#name = name
  }

  /**
   * Call it with the bursts in order.
   * @returns a message for each violation
   */
  *judge (burst: Burst): Generator<string> {
    const acked = this.#acked[burst.block] ??= []
    for (const [record, answer] of burst.answers.entries()) {
      const ofRecord = acked[record] ??= []
      if (typeof answer === 'number' && ofRecord.push(burst) > MAX_REMEMBERED) {
        ofRecord.shift()
      }
      if (answer !== 'left out') continue
      this.count++
      const ageMs = (write: Burst): number =>
        Math.round((burst.readMs ?? burst.submittedMs) - ackedMsOf(write, record))
      // The newest write may be too recent to be required.
      const missed = ofRecord.findLast(write =>
        write.round > (burst.shown?.[record] ?? 0) && ageMs(write) > MAX_MISSED_MS
      )
      if (missed === undefined) continue
      acked[record] = []
      yield `${keyOf(this.#name, burst.block, record)} was read without round ${missed.round}, ` +
        `${ageMs(missed)} ms after that round was acknowledged`
    }
  }
}

function ackedMsOf ({ submittedMs, answers }: Burst, record: number): number {
  return submittedMs + Number(answers[record])
}

function keyOf (name: string, block: number, record: number): string {
  return `${name}.s.${block}.${record}`
}

/** The round that wrote a record, or 0 if the record is absent. */
function roundOf (fields: Fields | undefined): number {
  return Number(fields?.['round'] ?? 0)
}

/*
 * A firehose overwrites its records in turn, one block at a time, at a steady rate.
 *
 * An overwrite would hide the loss of the previous write. So each block is read before it is
 * written, and a record that lacks its last acknowledged write is skipped. Every acknowledged write
 * is therefore either read back, or still the last write of its record at the final check.
 */

export interface FirehoseOptions {
  /** The prefix of its keys. */
  readonly name: string
  readonly caches: ReadonlyArray<Pick<Cache, 'put' | 'getMany'>>
  /** Writes per second, at most. */
  readonly ratePerSecond: number
  /** Awaited before each burst. */
  readonly mayGoOn: () => Promise<void>
  readonly onDone: (tookMs: number) => void
  readonly onFailed: (call: string, error: Error) => void
  /** Called for errors that are not MillpondErrors, and for values that no read may return. */
  readonly onWrong: (mistake: string) => void
  readonly onBurst: (burst: Burst) => Promise<void>
  /**
   * It is a violation if a connection has no put acknowledged for this long. Default: 2 minutes.
   */
  readonly mostRefusedMs?: number
}

export const BLOCKS = 16
export const RECORDS_PER_BLOCK = 1000
/** No further burst starts while this many are in flight. */
const MAX_OPEN_BURSTS = 6
/** No sequence of faults keeps the whole cluster unavailable for this long. */
const MAX_REFUSED_MS = 120_000

export class Firehose {
  calls = 0
  /** Acknowledged writes that a read has confirmed. */
  readBack = 0
  readonly #options: FirehoseOptions
  /** By block and record, the round of the last acknowledged write. */
  readonly #acked = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /**
   * By block and record, the round of the last write that was read back. It may still be lost
   * later.
   */
  readonly #read = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /** By round and record, 1 if the error said that nothing changed (SPEC K3). */
  readonly #refused = new Map<number, Uint8Array>()
  /** The bursts in flight, by block. */
  readonly #open = new Map<number, Promise<void>>()
  /** By connection, when its first burst began after the last acknowledged put. */
  readonly #triesSinceMs: Array<number | undefined> = []

  constructor (options: FirehoseOptions) {
    this.#options = options
  }

  /** Resolves when the signal has come, and every call has its answer. */
  async run (end: AbortSignal): Promise<void> {
    const { ratePerSecond, mayGoOn } = this.#options
    const everyMs = RECORDS_PER_BLOCK * 1000 / ratePerSecond
    let dueMs = performance.now()
    for (let round = 1; !end.aborted; round++) {
      const block = round % BLOCKS
      await this.#open.get(block)
      if (this.#open.size >= MAX_OPEN_BURSTS) await Promise.race(this.#open.values())
      await mayGoOn()
      this.#open.set(block, this.#burst(block, round).finally(() => this.#ended(block, round)))
      // Lost time is not made up, so a recovering cluster is not flooded.
      dueMs = Math.max(dueMs + everyMs, performance.now())
      await sleep(Math.max(0, dueMs - performance.now()))
    }
    await Promise.all(this.#open.values())
  }

  async #burst (block: number, round: number): Promise<void> {
    const { name, caches, onWrong, onBurst } = this.#options
    const connection = round % caches.length
    this.#triesSinceMs[connection] ??= nowModelMs()
    const cache = caches[connection] as FirehoseOptions['caches'][number]
    const keys = keysOfBlock(name, block)
    const readMs = nowModelMs()
    const records = await cache.getMany(keys).catch((error: unknown) =>
      void this.#failed(`a read of ${name}`, error)
    )
    if (records === undefined) return
    const acked = this.#acked[block] as Int32Array
    const read = this.#read[block] as Int32Array
    const shown: Record<number, number> = {}
    const submittedMs = nowModelMs()
    const answers = await Promise.all(keys.map(async (key, record): Promise<Answer> => {
      const fields = records[record]
      const why = fields === undefined ? null : this.#whyNot(fields, record, round)
      if (why !== null) {
        onWrong(`${key} was read as ${JSON.stringify(fields)} before round ${round}; ${why}`)
      }
      const due = acked[record] as number
      if (roundOf(fields) < due) {
        shown[record] = roundOf(fields)
        return 'left out'
      }
      if (read[record] !== due) this.readBack++
      read[record] = due
      this.calls++
      try {
        await cache.put(key, { round, record })
      } catch (error) {
        return this.#failed(`${key} put ${round}`, error)
      }
      acked[record] = round
      this.#triesSinceMs[connection] = undefined
      const tookMs = nowModelMs() - submittedMs
      this.#options.onDone(tookMs)
      return Math.ceil(tookMs)
    }))
    if (answers.includes('unchanged')) {
      this.#refused.set(round, Uint8Array.from(answers, answer => Number(answer === 'unchanged')))
    }
    await onBurst({ block, round, readMs, submittedMs, answers, shown })
  }

  /**
   * Writes a block of other records over each connection. Call it once the cluster has settled.
   * @returns a message for each connection that cannot write
   */
  async writeOnceMore (): Promise<string[]> {
    const { name, caches } = this.#options
    const keys = keysOfBlock(`after-${name}`, 0)
    const refusals: string[] = []
    for (const [connection, cache] of caches.entries()) {
      try {
        await Promise.all(
          keys.map(key => cache.put(key, { connection }))
        )
      } catch (error) {
        refusals.push(`connection ${connection} of ${name} cannot write: ${String(error)}`)
      }
    }
    return refusals
  }

  /**
   * Also checks for progress: a client that is always refused would lose nothing, and pass the
   * other checks.
   */
  #ended (block: number, round: number): void {
    const { name, caches, onWrong, mostRefusedMs = MAX_REFUSED_MS } = this.#options
    this.#open.delete(block)
    const connection = round % caches.length
    const forMs = Math.ceil(nowModelMs() - (this.#triesSinceMs[connection] ?? Infinity))
    if (forMs <= mostRefusedMs) return
    this.#triesSinceMs[connection] = undefined
    onWrong(`connection ${connection} of ${name} had no put acknowledged for ${forMs} ms`)
  }

  /**
   * Explains why a read before this round must not return these fields, or returns null if it may.
   */
  #whyNot (fields: Fields, record: number, round: number): string | null {
    if (!isOfEarlierBurst(fields, record, round)) return 'no put had these fields'
    const wasRefused = this.#refused.get(roundOf(fields))?.[record] === 1
    return wasRefused ? `the put of round ${roundOf(fields)} was refused` : null
  }

  #failed (call: string, error: unknown): Answer {
    if (!(error instanceof MillpondError)) {
      this.#options.onWrong(`not a MillpondError: ${String(error)}`)
      return 'unknown'
    }
    this.#options.onFailed(call, error)
    return outcomeOfFailure(error)
  }
}

function isOfEarlierBurst (fields: Fields, record: number, round: number): boolean {
  const roundsAgo = round - roundOf(fields)
  return fields['record'] === record && roundsAgo > 0 && roundsAgo % BLOCKS === 0
}

export function keysOfBlock (name: string, block: number): string[] {
  return Array.from({ length: RECORDS_PER_BLOCK }, (_, record) => keyOf(name, block, record))
}

/*
 * The calls of writers and their outcomes. They are kept on disk, because a run of half an hour
 * makes millions. Each chapter has its own file and its own records, so chapters can be checked one
 * at a time. The bursts of the firehose have a separate file.
 *
 * A chapter is saved when it ends, or call by call if its process may be killed.
 */

/** Lines are batched to save system calls. */
const LINES_PER_WRITE = 1000
const BURSTS = 'bursts.ndjson'

type HistoryLine =
  | { readonly op: Omit<Op, 'value'>, readonly bytes: number }
  | { readonly fieldOp: FieldOp }

export class History {
  readonly #folder: string
  #chapters = 0

  /** @param folder is created if missing, and may contain chapters of earlier processes */
  constructor (folder: string) {
    this.#folder = folder
    while (existsSync(this.#path(this.#chapters))) this.#chapters++
  }

  get chapters (): number {
    return this.#chapters
  }

  #path (chapter: number): string {
    return join(this.#folder, `chapter-${chapter}.ndjson`)
  }

  /** Saves the calls of a chapter, which must all have ended. */
  async write ({ ops, fields }: Model): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    const file = await open(this.#path(this.#chapters), 'w')
    try {
      const lines: string[] = []
      for (const line of linesOf(ops, fields.ops)) {
        lines.push(JSON.stringify(line))
        if (lines.length === LINES_PER_WRITE) await file.write(`${lines.splice(0).join('\n')}\n`)
      }
      await file.write(lines.map(line => `${line}\n`).join(''))
    } finally {
      await file.close()
    }
    this.#chapters++
  }

  /**
   * Begins a chapter that survives a kill. A call without an answer stays open, and may have taken
   * effect.
   * @returns a function that synchronously saves the new calls and answers
   */
  follow (): (model: Model) => void {
    const path = this.#path(this.#chapters++)
    mkdirSync(this.#folder, { recursive: true })
    appendFileSync(path, '')
    const [changedOps, changedFieldOps] = [watchCalls<Op>(), watchCalls<FieldOp>()]
    return ({ ops, fields }) => {
      const lines = [...linesOf(changedOps(ops), changedFieldOps(fields.ops))]
      if (lines.length === 0) return
      appendFileSync(path, lines.map(line => `${JSON.stringify(line)}\n`).join(''))
    }
  }

  /** Loads the calls of a chapter into a model that can check its records. */
  async read (chapter: number): Promise<Model> {
    // By id: the later line of a call has its answer.
    const [ops, fieldOps]: [Op[], FieldOp[]] = [[], []]
    for await (const line of wholeLines<HistoryLine>(this.#path(chapter))) {
      if ('fieldOp' in line) fieldOps[line.fieldOp.id] = line.fieldOp
      else ops[line.op.id] = { ...line.op, value: valueOf(line.op.id, line.bytes) }
    }
    const model = new Model()
    for (const op of ops) model.add(op)
    for (const op of fieldOps) model.fields.add(op)
    return model
  }

  /** Saves a burst, whose calls must all have ended. */
  async writeBurst (burst: Burst): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    await appendFile(join(this.#folder, BURSTS), `${JSON.stringify(burst)}\n`)
  }

  async *readBursts (): AsyncGenerator<Burst> {
    const path = join(this.#folder, BURSTS)
    if (existsSync(path)) yield* wholeLines<Burst>(path)
  }
}

/** Reads an NDJSON file, and skips a last line that was cut off by a kill. */
export async function* wholeLines<T> (path: string): AsyncGenerator<T> {
  let rest = ''
  for await (const chunk of createReadStream(path, 'utf8')) {
    const lines = (rest + (chunk as string)).split('\n')
    rest = lines.pop() ?? ''
    for (const text of lines) yield JSON.parse(text) as T
  }
}

/**
 * @returns a function that returns the calls that were made or answered since it was last called
 */
function watchCalls<T extends Op | FieldOp> (): (all: readonly T[]) => T[] {
  let known = 0
  let waiting: T[] = []
  return all => {
    const made = all.slice(known)
    const answered = waiting.filter(({ outcome }) => outcome !== 'open')
    waiting = [...waiting, ...made].filter(({ outcome }) => outcome === 'open')
    known = all.length
    return [...answered, ...made]
  }
}

function* linesOf (ops: readonly Op[], fieldOps: readonly FieldOp[]): Generator<HistoryLine> {
  for (const { value, ...op } of ops) yield { op, bytes: value.length }
  for (const fieldOp of fieldOps) yield { fieldOp }
}
