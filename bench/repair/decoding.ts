/**
 * The asker's work on the answer of a round: the sum of its own sketches, the subtraction and the
 * peeling. Also the symbols that were needed, to compare the sketch with other methods.
 */
import { hashOfText, hexOf } from '../../engine/base/hash.js'
import { GroupSketch, shardOfItem, peel, differenceOf, emptySymbols, SUMS_PER_SYMBOL,
  type Symbols } from '../../engine/base/rateless-sketch.js'
import { Topology } from '../../engine/topology/topology.js'
import { seededRandom } from '../engine/records.js'
import { atMost, quantile } from '../measure.js'
import type { RepairRun } from './repair-run.js'

const topology = new Topology({ shards: 30_000, groups: 64 })
const isItem = (item: number): boolean => topology.includes(shardOfItem(item))

class Replica {
  readonly #changes = new Uint32Array(topology.shape.shards)
  readonly #sketches = Array.from(
    topology.allGroups(),
    group => new GroupSketch(topology.shardsOf(group))
  )

  change (shard: number): void {
    this.#changes[shard] = this.#changes[shard] as number + 1
    this.#sketches[topology.groupOf(shard)]?.mark(topology.placeInGroup(shard), 'entries')
  }

  symbols (count: number): Symbols {
    const symbols = emptySymbols(count)
    for (const sketch of this.#sketches) {
      sketch.update((shard, kind) =>
        kind === 'entries' ? hexOf(hashOfText(String(this.#changes[shard]))) : null
      )
      sketch.addTo(symbols)
    }
    return symbols
  }
}

export function decoding ({ quick, figures, targets }: RepairRun): Promise<void> {
  const random = seededRandom(1)
  const [client, peer] = [new Replica(), new Replica()]
  client.symbols(1)
  for (const k of [1, 5, 50, 500]) {
    const [tookMs, needed]: [number[], number[]] = [[], []]
    for (let round = 0; round < (quick ? 3 : 200); round++) {
      const shards = new Set<number>()
      while (shards.size < k) shards.add(Math.floor(random() * topology.shape.shards))
      for (const shard of shards) peer.change(shard)
      const count = 2 * k + 60
      const theirs = peer.symbols(count)
      const fromMs = performance.now()
      const difference = differenceOf(theirs, client.symbols(count))
      const found = peel(difference.slice(), isItem)
      tookMs.push(performance.now() - fromMs)
      if (found?.length !== k) throw new Error(`${found?.length} of ${k} shards were found`)
      needed.push(leastSymbols(difference, k, count))
      for (const shard of shards) client.change(shard)
    }
    figures[`k = ${k}: symbols needed, mean`] = needed.reduce((a, b) => a + b) / needed.length
    targets.push(atMost(`k = ${k}: decoding, p95, ms`, quantile(tookMs, 0.95), 5))
  }
  return Promise.resolve()
}

function leastSymbols (difference: Symbols, least: number, most: number): number {
  if (least >= most) return most
  const middle = (least + most) >> 1
  return peel(difference.slice(0, middle * SUMS_PER_SYMBOL), isItem) === null
    ? leastSymbols(difference, middle + 1, most)
    : leastSymbols(difference, least, middle)
}
