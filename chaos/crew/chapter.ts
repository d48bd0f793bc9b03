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
import type { WorkHost, Workplace } from '../../sim/world/surroundings.js'
import { Writer } from '../../sim/workloads/writer.js'
import { WRITES, type WritesPlan } from '../../sim/workloads/writes.js'

export interface ChapterOptions {
  readonly name: string
  readonly random: SimRandom
  readonly limits: Limits
  /** The cache as each connection of the process has it. */
  readonly caches: readonly Cache[]
  /** Asked for in turn, for a second each. */
  readonly replicas: number
  /** Is awaited after each pause of a loop. */
  readonly mayGoOn: () => Promise<void>
  /** Hears of each write that was acknowledged, and how long that took ... */
  readonly onDone: (tookMs: number) => void
  /** ... and of each call that failed, in words. */
  readonly onFailed: (call: string, error: Error) => void
  /** Is given the model before the cluster hears of a call, and right after each answer. */
  readonly writeDown?: ((model: Model) => void) | undefined
}

/**
 * Of each kind so many loops, the pause between two writes of a loop, and its records. Such a write
 * travels alone, and costs a cluster several times as much as one of a firehose.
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
const LOOK_MS = 100

/** The names of all chapters, and so the keys of their records, begin with it. */
export const CREW = 'crew'

/** Whether the record is one of a crew: others write beside it. */
export function isOfCrew (key: string): boolean {
  return key.startsWith(CREW)
}

/** Where the model of the chapter of this name has its records. */
export const placeOf = (chapter: string): string => `${chapter}/${CACHE}`

/** The name of the chapter that has written a record of a crew. */
export const chapterOf = (key: string): string => key.split('.', 1)[0] ?? ''

/** A wall-clock time as the model has it. */
export const modelMs = (wallMs: number): number => wallMs - START_MS
export const nowModelMs = (): number => modelMs(performance.timeOrigin + performance.now())

/** A mistake in the words of the model, with the times that the log of faults goes by. */
export function byRunClock (mistake: string, beganWallMs: number): string {
  return mistake.replaceAll(
    /(?<=(?:submitted|acked) at )-?\d+\.\d/g,
    atMs => String(Math.round(Number(atMs) - modelMs(beganWallMs)))
  )
}

export class Chapter implements Workplace {
  readonly limits: Limits
  readonly model = new Model()
  readonly problems: string[] = []
  readonly coverage = { hit (): void {} }
  readonly callFailed: ChapterOptions['onFailed']
  readonly acknowledged: (id: number) => void
  readonly operated: (tookMs: number) => void
  readonly lagMs = 1000
  winding = false
  /** A workload that wakes after this makes no call: the history would not have it. */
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
    // A workload tells of an answer before its model has all of it.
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
   * Ends the writing; resolves when every call has its answer, or is overdue. A loop finishes its
   * burst first, which takes several timeouts in an outage: so each write has a time of its own.
   */
  async end (): Promise<void> {
    this.winding = true
    const loopsEnded = Promise.all(this.#loops).then(() => true)
    let busyMs = nowModelMs()
    for (;;) {
      const haveEnded = await Promise.race([loopsEnded, sleep(0, false)])
      const open = [...this.model.ops, ...this.model.fields.ops]
        .filter(({ outcome }) => outcome === 'open')
      if (haveEnded && open.length === 0) break
      const nowMs = nowModelMs()
      if (open.length > 0) busyMs = nowMs
      const late = open.find(({ submittedMs }) => nowMs - submittedMs > ENDED_MS)
      if (late !== undefined || nowMs - busyMs > ENDED_MS) {
        const call = late === undefined ? `a read of ${this.#name}` : `a write of ${late.key}`
        this.fail('a call ends within its timeout', `${call} has not ended after ${ENDED_MS} ms`)
        break
      }
      await sleep(LOOK_MS)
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

  /** No node of another process can be looked into. */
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
