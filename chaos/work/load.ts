/**
 * Writers, readers and a consumer at work while faults come and go, and the verdict when all is
 * over. Each counter is deleted once, so that ended epochs exist: before the faults, or under them.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import { waitFor } from '../../testing/wait-for.js'
import type { SimRandom } from '../../sim/random.js'
import { SOON_TTL_MS } from '../../sim/workloads/fields/dated.js'
import { isOfLoadGenerator } from '../crew/chapter.js'
import type { Cluster } from '../machines/cluster.js'
import { makeEveryCall } from './every-call.js'
import { LAG_MS } from './lag.js'
import { EXPIRY_TTL_MS, putAndCheckExpiry } from './lasting.js'
import type { ComparedPairs } from '../../sim/judges/encodings.js'
import { compareReplicas, offerOf, scanned } from './final-reads.js'
import { problemsOf, type Problem } from './problem.js'
import { Reader } from './reader.js'
import { ConsumerCopy } from './consumer-copy.js'
import { isDelete, LoadOracle } from './truth.js'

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
      this.truth.counters.set(`c${i}`, { sure: 0, unsure: 0 })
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
      await this.#pause(chance.fraction() * (isBesideLoadGenerator ? PAUSE_BESIDE_LOAD_GENERATOR_MS : PAUSE_MS))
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
      truth.counters.set(key, { sure: 0, unsure: 0 })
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
    const atTheEnd = [...this.truth.judge(records), ...compared.problems]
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
