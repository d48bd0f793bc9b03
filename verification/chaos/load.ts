/**
 * The load that runs in the suite's own process: writers, readers and a consumer that work during
 * the faults, and the verdict on them afterwards. Each counter is deleted once, before or during
 * the faults, so that it has an ended epoch.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { ComparedPairs } from '../sim/oracle-encodings.js'
import type { SimRandom } from '../sim/random.js'
import { SOON_TTL_MS } from '../sim/workload-fields.js'
import { waitFor } from '../testing/support.js'
import type { Cluster } from './cluster.js'
import { problemsOf, type Problem } from './findings.js'
import { isOfLoadGenerator } from './load-workloads.js'
import { stateOf } from './oracle-deliveries.js'
import { compareReplicas, makeEveryCall, offerOf, scanned } from './oracle-final-checks.js'
import { DELETE_EVERY, isDelete, LAG_MS, LoadOracle, type CallLog } from './oracle.js'
import { CounterRange } from '../sim/oracle-rules.js'

/*
 * Checks that a record does not expire early. The final records cannot show that, because it is
 * gone by then either way. So it is read repeatedly, once every replica has it.
 */

/** Under load the put alone may take half of it. */
export const EXPIRY_TTL_MS = 8000
const OPTIONS = { ack: 'all', ttlMs: EXPIRY_TTL_MS } as const
const POLL_MS = 1000
/** The time of the nodes and that of the suite are read from different clocks. */
const MARGIN_MS = 500

/** @param pause waits at least this many milliseconds, and returns whether the load continues */
export async function putAndCheckExpiry (
  cache: Pick<Cache, 'put' | 'get'>,
  key: string,
  truth: LoadOracle,
  pause: (ms: number) => Promise<boolean>
): Promise<void> {
  const { nowMs: calledMs, isPartitioned: wasPartitioned } = truth
  const endMs = calledMs + EXPIRY_TTL_MS - MARGIN_MS
  const put = cache.put(key, { lasts: true }, OPTIONS)
  const outcome = await truth.write(key, `put for ${EXPIRY_TTL_MS} ms`, OPTIONS.ack, put)
  const ackedMs = truth.nowMs
  while (await pause(POLL_MS) && outcome === 'done' && !wasPartitioned && truth.nowMs < endMs) {
    // its expiry may have been computed from the slow clock
    if (calledMs < truth.slowTimeUntilMs) return
    const readMs = truth.nowMs
    if (truth.isPartitioned || truth.inContactMs(ackedMs, readMs) < LAG_MS) continue
    const read = cache.get(key)
    const isAnswered = await truth.outcomeOf(`${key} read`, read) === 'done'
    if (!isAnswered || truth.nowMs >= endMs || truth.isPartitioned) continue
    truth.judgedExpiries++
    if ((await read)?.['lasts'] === true) continue
    truth.wrong.push(truth.log.withWrites(key, `${key} expired early: read at ${readMs}`))
    return
  }
}

/*
 * Reads beside the writers, and checks each answer at once. A record that every replica had must
 * never be missing, and none may be older than the lag allows (oracle.ts).
 */

const KEYS_PER_READ = 10
/**
 * One in this many reads uses single gets, for fewer records. It is odd, because clients alternate.
 */
const SINGLY_EVERY = 3

export class Reader {
  readonly #truth: LoadOracle
  readonly #chance: SimRandom
  #reads = 0

  constructor (truth: LoadOracle, chance: SimRandom) {
    this.#truth = truth
    this.#chance = chance
  }

  /**
   * Reads some permanent records, and some that change.
   * @throws what the read throws
   */
  async read (cache: Cache): Promise<void> {
    const truth = this.#truth
    const { nowMs, isPartitioned: wasPartitioned } = truth
    const isSingly = ++this.#reads % SINGLY_EVERY === 0
    const count = isSingly ? 1 : KEYS_PER_READ
    const kept = this.#some(truth.keptBefore(nowMs - LAG_MS), count)
    const changing = this.#some([...truth.series.keys()], count)
    const due = changing.map(key => truth.lag.due(key, nowMs, wasPartitioned))
    const keys = [...kept, ...changing]
    const records =
      await (isSingly ? Promise.all(keys.map(key => cache.get(key))) : cache.getMany(keys))
    const states = changing.map((key, i) => [key, records[kept.length + i]?.['state'] ?? null])
    truth.log.note('read', `(called at ${nowMs}): ${JSON.stringify(Object.fromEntries(states))}`)
    const missed = kept.find((_, i) => records[i] === undefined)
    const isPartitioned = wasPartitioned || truth.isPartitioned
    if (missed !== undefined && !isPartitioned) {
      truth.wrong.push(truth.log.withWrites(missed, `not found: ${missed}, read at ${nowMs}`))
    }
    kept.forEach((key, i) => {
      const record = records[i]
      if (record === undefined || truth.isAsKept(key, record, isPartitioned)) return
      const as = JSON.stringify(record).slice(0, 100)
      truth.wrong.push(truth.log.withWrites(key, `read ${key} as ${as} at ${nowMs}`))
    })
    changing.forEach((key, i) => {
      const record = records[kept.length + i]
      const { state = -1, atMs } = due[i] ?? {}
      if (atMs !== undefined && atMs >= nowMs - 2 * LAG_MS) truth.judgedReads++
      truth.wasRead(key, record)
      if (truth.isPossible(key, record, state)) return
      const since = atMs === undefined ? '' : `; state ${state} was acknowledged at ${atMs}`
      const last = truth.faults.at(-1)
      truth.wrong.push(
        truth.log.withStates(
          key,
          `read ${key} as ${JSON.stringify(record)} from ${nowMs} to ${truth.nowMs}${since}` +
            (last === undefined ? '' : `; last step at ${last.atMs}: ${last.what}`),
          [record?.['state'], state]
        )
      )
    })
  }

  #some (keys: readonly string[], length: number): string[] {
    if (keys.length === 0) return []
    return Array.from({ length }, () => this.#chance.pick(keys))
  }
}

/*
 * The consumer's copy of the records of the load. Like a user's copy, it must drop a shard that is
 * named in `resets`. That is the only notice of a record whose only write was lost with all its
 * replicas (SPEC C2, C12).
 */

interface CopiedBatch {
  readonly resets: readonly number[]
  readonly changes: ReadonlyArray<Pick<Change, 'key' | 'shard' | 'deleted' | 'fields'>>
}

interface CopiedRecord {
  readonly shard: number
  /** Undefined if the record is deleted. */
  readonly fields: Fields | undefined
  /**
   * The last state of a register that this consumer received. For a delete, it is the first state
   * that fits.
   */
  reached: number
}

export class ConsumerCopy {
  readonly #records = new Map<string, CopiedRecord>()
  readonly #log: Pick<CallLog, 'withDeliveries'>

  constructor (log: Pick<CallLog, 'withDeliveries'>) {
    this.#log = log
  }

  /**
   * Call this when a new consumer resumes from the last commit, and so may receive older states.
   */
  restart (): void {
    for (const record of this.#records.values()) record.reached = -1
  }

  /**
   * @param shardOf gives the current shard of a key that was delivered before a split
   * @returns a message for each record that went back, or had a state that was never written
   */
  take ({ resets, changes }: CopiedBatch, shardOf?: (key: string) => number): string[] {
    for (const [key, { shard }] of resets.length > 0 ? this.#records : []) {
      if (resets.includes(shardOf?.(key) ?? shard)) this.#records.delete(key)
    }
    const mistakes: string[] = []
    for (const { key, shard, deleted, fields } of changes) {
      const before = this.#records.get(key)?.reached ?? -1
      const copied = { shard, fields: deleted ? undefined : fields, reached: before }
      this.#records.set(key, copied)
      if (!/^r[\d.]/.test(key)) continue
      const report = (what: string, deliveries: number) =>
        mistakes.push(this.#log.withDeliveries(key, `${key} ${what}`, deliveries))
      const state = deleted ? undefined : fields['state'] as number | undefined
      const reached = state ?? deleteFrom(before)
      if (isDelete(key, reached) !== deleted || !(deleted || Number.isInteger(state))) {
        report(`was delivered as ${deleted ? 'deleted' : JSON.stringify(fields)}`, 1)
      } else if (reached < before) {
        // The state of a delete follows from the put before it.
        report(`went back from ${before} to ${reached}`, isDelete(key, before) ? 3 : 2)
      }
      copied.reached = reached
    }
    return mistakes
  }

  /** Describes the keys whose copy differs from the records, with both states. */
  wrong (keys: Iterable<string>, records: ReadonlyMap<string, Fields>): string[] {
    return [...keys].flatMap(key => {
      const [shown, is] = [this.#records.get(key)?.fields, records.get(key)]
      if ((shown && stateOf(shown)) === (is && stateOf(is))) return []
      return this.#log.withDeliveries(
        key,
        `${key} (delivered ${wordsOf(shown)}, is ${wordsOf(is)})`,
        1
      )
    })
  }
}

function wordsOf (fields: Fields | undefined): string {
  return fields === undefined ? 'absent' : JSON.stringify(fields['state'] ?? fields).slice(0, 100)
}

/** The first state from this one on that may be a delete. */
function deleteFrom (state: number): number {
  return (Math.floor(Math.max(0, state) / DELETE_EVERY) + 1) * DELETE_EVERY - 1
}

/** Every answer to these writers is checked at once. Beside a load generator, a few are enough. */
const WRITERS_ALONE = 12
const WRITERS_BESIDE_LOAD_GENERATOR = 4
/**
 * A call without an answer leaves its counter uncertain, so each counter is used for only ten
 * seconds at a time.
 */
const COUNTERS = 800
const COUNTERS_AT_A_TIME = 4
const COUNTERS_FOR_MS = 10_000
/** A set grows with the elements that stay, so each set is used for only this long. */
const SET_FOR_MS = 30_000
const KEPT = 200
/** One in this many writes that wait for every replica is followed by a new record. */
const NEW_EVERY = 10
/** Far above the timeout of any single call. */
const ENDED_MS = 120_000
/** The first records are all written at once, to nodes that have not warmed up. */
const BEGUN_MS = 60_000
const PAUSE_MS = 4
/** Without this pause, the writers would use all the capacity that the load generator leaves. */
const PAUSE_BESIDE_LOAD_GENERATOR_MS = 400
/** Between two reads, and between two writes that wait for every replica. */
const LONG_PAUSE_MS = 20
/** Records that change, and whose writes wait for every replica. */
const CONFIRMED = 4
const BY_ALL: WriteConcern = 'all'
const UNCHECKED = 'the final records of the load were not checked'
const MAX_TRACES = 100
const SEEN_MS = 60_000
/** By then the last fields with a time to live have expired, and have been removed. */
const EXPIRED_MS = Math.max(SOON_TTL_MS, EXPIRY_TTL_MS) + 2000

export interface LoadOptions {
  readonly ack: WriteConcern
  readonly chance: SimRandom
  /** Whether a load generator writes as well, also records that expire. */
  readonly isBesideLoadGenerator: boolean
  /**
   * Whether each writer reads its record back after each write. This needs an `ack` of all
   * replicas.
   */
  readonly readsBack: boolean
}

export class Load {
  /** The group of its consumer. */
  readonly group = 'g'
  readonly truth = new LoadOracle()
  /** How long it took after the last call until all replicas were the same; set by the verdict. */
  settledMs: number | undefined
  /** How many records there are in the end; set by the verdict. */
  records = 0
  /** Pairs of replicas of a shard, and those of them that could be compared (SPEC E2). */
  pairs: ComparedPairs = { all: 0, asItIs: 0, collected: 0 }
  readonly #cluster: Cluster
  readonly #options: LoadOptions
  readonly #loops: Array<Promise<void>> = []
  readonly #traces = new Set<Promise<void>>()
  readonly #copy = new ConsumerCopy(this.truth.log)
  readonly #end = new AbortController()
  /** The loops await this between their calls, which lets the load be paused. */
  #paused: Promise<unknown> = Promise.resolve()
  #isOver = false

  constructor (cluster: Cluster, options: LoadOptions) {
    this.#cluster = cluster
    this.#options = options
  }

  get #cache (): Cache {
    return this.#cluster.cache
  }

  /** The load is spread over the clients. */
  #cacheOf (n: number): Cache {
    const { caches } = this.#cluster
    return caches[n % caches.length] ?? this.#cache
  }

  /** Writes the initial records, and starts the loops. */
  async begin (): Promise<void> {
    const cache = this.#cache
    const { options: { replicas = 2 }, nodes } = this.#cluster
    const options = { ack: Math.min(replicas, nodes.size), timeoutMs: BEGUN_MS }
    await Promise.all(Array.from({ length: COUNTERS }, async (_, i) => {
      await cache.increment(`c${i}`, 'n', 7, options)
      await cache.delete(`c${i}`, options)
      this.truth.log.note(`c${i}`, `delete after +7 (ack ${options.ack}): done`)
      this.truth.counters.set(`c${i}`, new CounterRange())
    }))
    await Promise.all(Array.from({ length: KEPT }, async (_, i) => {
      await cache.put(`kept${i}`, offerOf(i), options)
      this.truth.log.note(`kept${i}`, `put (ack ${options.ack}): done`)
      this.truth.keeps(`kept${i}`, offerOf(i))
    }))
    const { isBesideLoadGenerator } = this.#options
    const writers = isBesideLoadGenerator ? WRITERS_BESIDE_LOAD_GENERATOR : WRITERS_ALONE
    for (let writer = 0; writer < writers; writer++) {
      this.#loops.push(this.#write(writer))
    }
    if (isBesideLoadGenerator) this.#loops.push(this.#expire())
    this.#loops.push(this.#writeToAll(), this.#recreate(), this.#read(), this.#consume())
  }

  async #write (writer: number): Promise<void> {
    const { chance, isBesideLoadGenerator } = this.#options
    const cache = this.#cacheOf(writer)
    for (let i = 0; !this.#isOver; i++) {
      const kind = Math.floor(chance.fraction() * 3)
      if (kind === 0) await this.#increment(cache, this.#sharedCounter())
      if (kind === 1) await this.#put(cache, `r${writer}.${Math.floor(chance.fraction() * 8)}`)
      if (kind === 2) {
        this.#trace(cache, `s${writer % 4}.${this.#period(SET_FOR_MS)}`, `e${writer}.${i}`)
      }
      await this.#pause(
        chance.fraction() * (isBesideLoadGenerator ? PAUSE_BESIDE_LOAD_GENERATOR_MS : PAUSE_MS)
      )
    }
  }

  async #pause (ms: number): Promise<void> {
    await sleep(ms)
    await this.#paused
  }

  /** Pauses writers and readers until `work` has settled. */
  pauseLoadFor<T> (work: Promise<T>): Promise<T> {
    this.#paused = Promise.allSettled([work])
    return work
  }

  #period (ofMs: number): number {
    return Math.floor(this.truth.nowMs / ofMs)
  }

  #sharedCounter (): string {
    const at = this.#period(COUNTERS_FOR_MS) * COUNTERS_AT_A_TIME
    return `c${(at + this.#options.chance.int(0, COUNTERS_AT_A_TIME - 1)) % COUNTERS}`
  }

  async #increment (cache: Cache, key: string): Promise<void> {
    const { chance, ack } = this.#options
    const by = chance.int(1, 3)
    const call = cache.increment(key, 'n', by, { ack })
    this.truth.added(key, by, await this.truth.write(key, `+${by}`, ack, call))
  }

  /**
   * Deletes counters, and increments some of them again once every replica has the delete (SPEC
   * E18).
   */
  async #recreate (): Promise<void> {
    const { truth } = this
    const ack = BY_ALL
    for (let i = 0; !this.#isOver; i++) {
      const [key, cache, wasPartitioned] = [`d${i}`, this.#cacheOf(i), truth.isPartitioned]
      const isEnded =
        await truth.write(key, '+7', ack, cache.increment(key, 'n', 7, { ack })) === 'done' &&
        !this.#isOver &&
        await truth.write(key, 'delete', ack, cache.delete(key, { ack })) === 'done'
      const ackedMs = truth.nowMs
      await this.#pause(LAG_MS + LONG_PAUSE_MS)
      if (!isEnded) continue
      truth.counters.set(key, new CounterRange())
      const isSeen = !wasPartitioned && truth.inContactMs(ackedMs, truth.nowMs) >= LAG_MS
      if (isSeen && i % 3 > 0 && !this.#isOver) await this.#increment(this.#cacheOf(i + 1), key)
    }
  }

  async #expire (): Promise<void> {
    const pause = (ms: number): Promise<boolean> => this.#pause(ms).then(() => !this.#isOver)
    for (let i = 0; !this.#isOver; i++) {
      await putAndCheckExpiry(this.#cacheOf(i), `t${i}`, this.truth, pause)
    }
  }

  /**
   * Nodes that were paused or down have missed some of these writes, and must not answer without
   * them.
   */
  async #writeToAll (): Promise<void> {
    for (let i = 0; !this.#isOver; i++) {
      await this.#put(this.#cacheOf(i), `r.all.${i % CONFIRMED}`, BY_ALL)
      if (i % NEW_EVERY === 0) await this.#keep(i)
      await this.#pause(LONG_PAUSE_MS)
    }
  }

  async #put (cache: Cache, key: string, ack = this.#options.ack): Promise<void> {
    const { readsBack } = this.#options
    const state = (this.truth.series.get(key)?.last ?? -1) + 1
    this.truth.reached(key, state, 'maybe') // readers may see it while it is in flight
    const outcome = await (isDelete(key, state)
      ? this.truth.write(key, `delete ${state}`, ack, cache.delete(key, { ack }))
      : this.truth.write(key, `put ${state}`, ack, cache.put(key, { state }, { ack })))
    if (outcome !== 'maybe') this.truth.reached(key, state, outcome, ack === BY_ALL)
    if (readsBack) await this.truth.outcomeOf(`${key} read`, this.#readBack(cache, key))
  }

  async #readBack (cache: Cache, key: string): Promise<void> {
    const record = await cache.get(key)
    if (this.truth.isPossible(key, record)) return
    const { sure, last } = this.truth.series.get(key) ?? {}
    const mistake = `read ${key} as ${JSON.stringify(record)} after ${sure} to ${last}`
    this.truth.wrong.push(this.truth.log.withStates(key, mistake, [record?.['state'], sure]))
  }

  /** Adds and removes an element in the background, because that takes seconds. */
  #trace (cache: Cache, key: string, element: string): void {
    if (this.#traces.size >= MAX_TRACES) return
    const trace = this.#addAndRemove(cache, key, element).finally(() => this.#traces.delete(trace))
    this.#traces.add(trace)
  }

  async #addAndRemove (cache: Cache, key: string, element: string): Promise<void> {
    const { chance, ack } = this.#options
    const { truth } = this
    const added = await this.#add(cache, key, element)
    if (chance.fraction() < 0.3) return
    const ackedMs = truth.nowMs
    await sleep(chance.fraction() * 3000)
    if (this.#isOver) return
    const calledMs = truth.nowMs
    const removal = cache.removeFromSet(key, 'tags', [element], { ack })
    const removed = await truth.write(key, `remove ${element}`, ack, removal)
    const isSeen = truth.inContactMs(ackedMs, calledMs) >= LAG_MS
    const outcome = removed === 'done' && !isSeen ? 'maybe' : removed
    truth.element(key, element, 'removed', outcome, calledMs)
    const isGone = added === 'done' && outcome === 'done'
    if (isGone && !this.#isOver && chance.chance(0.3)) await this.#add(cache, key, element)
  }

  /**
   * A removal undoes only the adds that its replica has seen (SPEC E16). So every replica must have
   * seen the add, including one that is about to fetch or hand over, for which no write waits.
   */
  async #add (cache: Cache, key: string, element: string) {
    const calledMs = this.truth.nowMs
    const add = cache.addToSet(key, 'tags', [element], { ack: BY_ALL })
    const added = await this.truth.write(key, `add ${element}`, BY_ALL, add)
    this.truth.element(key, element, 'added', added, calledMs)
    return added
  }

  async #read (): Promise<void> {
    const reader = new Reader(this.truth, this.#options.chance)
    for (let calls = 0; !this.#isOver; calls++) {
      await this.truth.outcomeOf('a read', reader.read(this.#cacheOf(calls)))
      await this.#pause(LONG_PAUSE_MS)
    }
  }

  /**
   * Builds one record from two clients. A put follows an operation, and an operation follows a put.
   */
  async #keep (i: number): Promise<void> {
    const [key, one, other] = [`kept${KEPT + i}`, this.#cacheOf(0), this.#cacheOf(1)]
    const options = { ack: BY_ALL }
    const steps = [() => ({
      '+1': one.increment(key, 'n', 1, options),
      'put a': other.put(key, { a: i }, options)
    }), () => ({
      'put b': one.put(key, { b: i }, options),
      'add x': other.addToSet(key, 'tags', ['x'], options)
    })]
    for (const step of steps) {
      if (this.#isOver) return // a run that was interrupted has closed its clients
      const outcomes = await Promise.all(
        Object.entries(step()).map(([what, call]) => this.truth.write(key, what, BY_ALL, call))
      )
      if (outcomes.some(outcome => outcome !== 'done')) return
    }
    this.truth.keeps(key, { a: i, b: i, n: 1, tags: ['x'] }, true)
  }

  /** A single consumer must never see a record go back. If it fails, a new one resumes. */
  async #consume (): Promise<void> {
    while (!this.#end.signal.aborted) await this.truth.outcomeOf('a poll', this.#consumeOnce())
  }

  async #consumeOnce (): Promise<void> {
    const { truth, group } = this
    truth.log.note(group, 'begins')
    this.#copy.restart()
    for await (
      const batch of this.#cache.consume({ group, signal: this.#end.signal })
    ) {
      const { resets } = batch
      for (const shard of resets) truth.log.note(group, `reset ${shard}`)
      const changes = batch.changes.filter(({ key }) => !isOfLoadGenerator(key))
      for (const { key, version, deleted, fields } of changes) {
        const state = 'state' in fields ? `, state ${Number(fields['state'])}` : ''
        truth.log.note(key, `shown ${version}${deleted ? ', deleted' : state}`)
      }
      truth.wrong.push(...this.#copy.take({ resets, changes }, key => this.#cache.shardOf(key)))
      truth.log.note(group, `commit: ${await truth.outcomeOf('a commit', batch.commit())}`)
    }
  }

  /**
   * Stops the writers, and waits until the cluster has settled and the consumer has caught up.
   * @returns every violation except the wrong answers, which are in `truth.wrong`
   */
  async verdict (): Promise<Problem[]> {
    this.#isOver = true
    const ended = Promise.all([...this.#loops.slice(0, -1), ...this.#traces])
    const late = sleep(ENDED_MS, 'late', { ref: false })
    const isLate = await Promise.race([ended, late]) === 'late'
    if (isLate) return problemsOf('eventually', [`calls do not end; ${UNCHECKED}`])
    try {
      this.settledMs = await this.#cluster.outlook.settled()
    } catch (error) {
      return problemsOf('eventually', [
        `the cluster does not settle: ${messageOf(error)}; ${UNCHECKED}`
      ])
    }
    // Fields that expire between two reads would make the reads differ.
    if (this.#options.isBesideLoadGenerator) await sleep(EXPIRED_MS)
    await makeEveryCall(this.#cluster.caches, this.truth)
    const records = await scanned(this.#cache, this.truth.wrong)
    this.records = records.size
    const compared = await compareReplicas(this.#cluster, this.truth, records)
    this.pairs = compared.pairs
    const atTheEnd = [...this.truth.check(records), ...compared.problems]
    const unseen = (): string[] => this.#copy.wrong(this.truth.keys(), records)
    const isSeen = await waitFor(() => unseen().length === 0, 'the consumer', SEEN_MS)
      .then(() => true, () => false)
    this.end()
    await this.#loops.at(-1)
    return [
      ...problemsOf('at the end', atTheEnd),
      ...isSeen ? [] : problemsOf('eventually', unseen().map(is => `the consumer lacks ${is}`))
    ]
  }

  /** Stops all writing and reading, even if a test failed before the verdict. */
  end (): void {
    this.#isOver = true
    this.#end.abort()
  }
}
