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
import { isOfCrew } from '../crew/chapter.js'
import type { Cluster } from '../machines/cluster.js'
import { makeEveryCall } from './every-call.js'
import { LAG_MS } from './lag.js'
import { LASTING_MS, putAndLook } from './lasting.js'
import type { ComparedPairs } from '../../sim/judges/encodings.js'
import { compareReplicas, offerOf, scanned } from './final-reads.js'
import { problemsOf, type Problem } from './problem.js'
import { Reader } from './reader.js'
import { ConsumerCopy } from './consumer-copy.js'
import { isDelete, Truth } from './truth.js'

/** Every answer to them is judged at once: beside a crew a few are enough. */
const WRITERS_ALONE = 12
const WRITERS_BESIDE_CREW = 4
/** A call without an answer leaves its counter in doubt: each serves for ten seconds at a time. */
const COUNTERS = 800
const COUNTERS_AT_A_TIME = 4
const COUNTERS_FOR_MS = 10_000
/** Elements of a set that stay make it larger: each serves for so long. */
const SET_FOR_MS = 30_000
const KEPT = 200
/** One of so many writes that wait for every holder is followed by a new record. */
const NEW_EVERY = 10
/** Every call has its own bound, which is far below. */
const ENDED_MS = 120_000
/** The first records are written at once, to nodes that are cold. */
const BEGUN_MS = 60_000
const PAUSE_MS = 4
/** Writers that hardly pause would take all the time that a crew leaves to the nodes. */
const PAUSE_BESIDE_CREW_MS = 400
/** Between two reads, and between two writes that wait for every holder. */
const LONG_PAUSE_MS = 20
/** Records that change, and whose writes wait for every holder. */
const CONFIRMED = 4
const BY_ALL: WriteConcern = 'all'
const UNJUDGED = 'the final records of the load were not checked'
const MAX_TRACES = 100
const SEEN_MS = 60_000
/** By then the last fields that were written for a while have expired, and are unset. */
const EXPIRED_MS = Math.max(SOON_TTL_MS, LASTING_MS) + 2000

export interface LoadOptions {
  readonly ack: WriteConcern
  readonly chance: SimRandom
  /** Whether a crew writes as well, also records that expire. */
  readonly isBesideCrew: boolean
  /** Whether each writer looks for its records after each write: `ack` has to name all holders. */
  readonly readsBack: boolean
}

export class Load {
  /** Of its consumer. */
  readonly group = 'g'
  readonly truth = new Truth()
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
  /** The loops wait for it between their calls. */
  #rest: Promise<unknown> = Promise.resolve()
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

  /** Makes the records that are there from the beginning, and begins. */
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
    const { isBesideCrew } = this.#options
    const writers = isBesideCrew ? WRITERS_BESIDE_CREW : WRITERS_ALONE
    for (let writer = 0; writer < writers; writer++) {
      this.#loops.push(this.#write(writer))
    }
    if (isBesideCrew) this.#loops.push(this.#expire())
    this.#loops.push(this.#writeToAll(), this.#recreate(), this.#read(), this.#consume())
  }

  async #write (writer: number): Promise<void> {
    const { chance, isBesideCrew } = this.#options
    const cache = this.#cacheOf(writer)
    for (let i = 0; !this.#isOver; i++) {
      const kind = Math.floor(chance.fraction() * 3)
      if (kind === 0) await this.#increment(cache, this.#sharedCounter())
      if (kind === 1) await this.#put(cache, `r${writer}.${Math.floor(chance.fraction() * 8)}`)
      if (kind === 2) {
        this.#trace(cache, `s${writer % 4}.${this.#turn(SET_FOR_MS)}`, `e${writer}.${i}`)
      }
      await this.#pause(chance.fraction() * (isBesideCrew ? PAUSE_BESIDE_CREW_MS : PAUSE_MS))
    }
  }

  async #pause (ms: number): Promise<void> {
    await sleep(ms)
    await this.#rest
  }

  /** Writers and readers begin no call until the work has ended. */
  restFor<T> (work: Promise<T>): Promise<T> {
    this.#rest = Promise.allSettled([work])
    return work
  }

  #turn (ofMs: number): number {
    return Math.floor(this.truth.nowMs / ofMs)
  }

  #sharedCounter (): string {
    const at = this.#turn(COUNTERS_FOR_MS) * COUNTERS_AT_A_TIME
    return `c${(at + this.#options.chance.int(0, COUNTERS_AT_A_TIME - 1)) % COUNTERS}`
  }

  async #increment (cache: Cache, key: string): Promise<void> {
    const { chance, ack } = this.#options
    const by = chance.int(1, 3)
    const call = cache.increment(key, 'n', by, { ack })
    this.truth.added(key, by, await this.truth.write(key, `+${by}`, ack, call))
  }

  /** Counters are deleted, and some begin anew once every holder has heard of that (SPEC E18). */
  async #recreate (): Promise<void> {
    const { truth } = this
    const ack = BY_ALL
    for (let i = 0; !this.#isOver; i++) {
      const [key, cache, wasApart] = [`d${i}`, this.#cacheOf(i), truth.isApart]
      const isEnded =
        await truth.write(key, '+7', ack, cache.increment(key, 'n', 7, { ack })) === 'done' &&
        !this.#isOver &&
        await truth.write(key, 'delete', ack, cache.delete(key, { ack })) === 'done'
      const ackedMs = truth.nowMs
      await this.#pause(LAG_MS + LONG_PAUSE_MS)
      if (!isEnded) continue
      truth.counters.set(key, { sure: 0, unsure: 0 })
      const isSeen = !wasApart && truth.inContactMs(ackedMs, truth.nowMs) >= LAG_MS
      if (isSeen && i % 3 > 0 && !this.#isOver) await this.#increment(this.#cacheOf(i + 1), key)
    }
  }

  async #expire (): Promise<void> {
    const pause = (ms: number): Promise<boolean> => this.#pause(ms).then(() => !this.#isOver)
    for (let i = 0; !this.#isOver; i++) {
      await putAndLook(this.#cacheOf(i), `t${i}`, this.truth, pause)
    }
  }

  /** Nodes that stood still or were away have missed some of these, and may not answer without. */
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
    this.truth.reached(key, state, 'maybe') // what readers see while it is under way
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

  /** Elements come and go beside each other: one stays for seconds. */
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
   * A removal takes back what its holder has seen (SPEC E16): every holder has to have seen it,
   * also one that is about to fetch or to hand over, which no write waits for.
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

  /** Two feeds make the record. A put follows an operation, and an operation follows a put. */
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

  /** One consumer never sees a record go back; where it fails, another one goes on. */
  async #consume (): Promise<void> {
    while (!this.#end.signal.aborted) await this.truth.outcomeOf('a poll', this.#consumeOnce())
  }

  async #consumeOnce (): Promise<void> {
    const { truth, group } = this
    truth.log.note(group, 'begins')
    this.#copy.beginsAnew()
    for await (
      const batch of this.#cache.consume({ group, signal: this.#end.signal })
    ) {
      const { resets } = batch
      for (const shard of resets) truth.log.note(group, `reset ${shard}`)
      const changes = batch.changes.filter(({ key }) => !isOfCrew(key))
      for (const { key, version, deleted, fields } of changes) {
        const state = 'state' in fields ? `, state ${Number(fields['state'])}` : ''
        truth.log.note(key, `shown ${version}${deleted ? ', deleted' : state}`)
      }
      truth.wrong.push(...this.#copy.take({ resets, changes }, key => this.#cache.shardOf(key)))
      truth.log.note(group, `commit: ${await truth.outcomeOf('a commit', batch.commit())}`)
    }
  }

  /**
   * Ends the writers, waits until the cluster has settled and the consumer has seen what there is.
   * @returns every mistake but the wrong answers, which `truth.wrong` has
   */
  async verdict (): Promise<Problem[]> {
    this.#isOver = true
    const ended = Promise.all([...this.#loops.slice(0, -1), ...this.#traces])
    const late = sleep(ENDED_MS, 'late', { ref: false })
    const isLate = await Promise.race([ended, late]) === 'late'
    if (isLate) return problemsOf('eventually', [`calls do not end; ${UNJUDGED}`])
    try {
      this.settledMs = await this.#cluster.outlook.settled()
    } catch (error) {
      return problemsOf('eventually', [
        `the cluster does not settle: ${messageOf(error)}; ${UNJUDGED}`
      ])
    }
    // Fields that end between two looks would read in two ways.
    if (this.#options.isBesideCrew) await sleep(EXPIRED_MS)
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

  /** Nothing is written or read any more, also where a test failed before the verdict. */
  end (): void {
    this.#isOver = true
    this.#end.abort()
  }
}
