/**
 * Reads beside the writers, and checks each answer at once. A record that every replica had must
 * never be missing, and none may be older than the lag allows (lag.ts).
 */
import type { Cache } from '../../node/cache/cache.js'
import type { SimRandom } from '../../sim/random.js'
import { LAG_MS } from './lag.js'
import type { LoadOracle } from './truth.js'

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
