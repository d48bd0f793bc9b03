/**
 * Reads beside the writers, and judges each answer at once: a record that every holder had is never
 * "not found", and none is older than the lag allows (lag.ts).
 */
import type { Cache } from '../../node/cache/cache.js'
import type { SimRandom } from '../../sim/random.js'
import { LAG_MS } from './lag.js'
import type { Truth } from './truth.js'

const KEYS_PER_READ = 10

export class Reader {
  readonly #truth: Truth
  readonly #chance: SimRandom

  constructor (truth: Truth, chance: SimRandom) {
    this.#truth = truth
    this.#chance = chance
  }

  /** Reads some records that stay, and some that change. @throws what the read throws */
  async read (cache: Cache): Promise<void> {
    const truth = this.#truth
    const { nowMs, isApart: wasApart } = truth
    const kept = this.#some(truth.keptBefore(nowMs - LAG_MS))
    const changing = this.#some([...truth.series.keys()])
    const due = changing.map(key => truth.lag.due(key, nowMs, wasApart))
    const records = await cache.getMany([...kept, ...changing])
    const states = changing.map((key, i) => [key, records[kept.length + i]?.['state'] ?? null])
    truth.log.note('read', `(called at ${nowMs}): ${JSON.stringify(Object.fromEntries(states))}`)
    const missed = kept.filter((_, i) => records[i] === undefined)
    if (missed.length > 0 && !wasApart && !truth.isApart) {
      truth.wrong.push(`not found: ${missed.join()}`)
    }
    changing.forEach((key, i) => {
      const record = records[kept.length + i]
      const { state = -1, atMs } = due[i] ?? {}
      if (atMs !== undefined && atMs >= nowMs - 2 * LAG_MS) truth.judgedReads++
      if (truth.isPossible(key, record, state)) return
      const since = atMs === undefined ? '' : `; state ${state} was acknowledged at ${atMs}`
      const last = truth.faults.at(-1)
      truth.wrong.push(
        truth.log.withStory(
          key,
          `read ${key} as ${JSON.stringify(record)} from ${nowMs} to ${truth.nowMs}${since}` +
            (last === undefined ? '' : `; last step at ${last.atMs}: ${last.what}`)
        )
      )
    })
  }

  #some (keys: readonly string[]): string[] {
    if (keys.length === 0) return []
    return Array.from({ length: KEYS_PER_READ }, () => this.#chance.pick(keys))
  }
}
