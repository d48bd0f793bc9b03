/**
 * A stretch of writing by one process, on records that nobody else writes: the workloads of the
 * simulation, against a cluster of real processes. The model has their calls, and the answers.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { DEFAULT_CONCERN } from '../../replication/deltas/write-concern.js'
import { Model } from '../../sim/model.js'
import type { SimRandom } from '../../sim/random.js'
import { START_MS } from '../../sim/world/process.js'
import type { WorkHost, WorkloadEnvironment } from '../../sim/world/surroundings.js'
import { Writer } from '../../sim/workloads/writer.js'
import { WRITES, type WritesPlan } from '../../sim/workloads/writes.js'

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
export const nowModelMs = (): number => modelMs(performance.timeOrigin + performance.now())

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
      life: 1,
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
