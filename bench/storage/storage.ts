/** The benchmark of storage: appending, write amplification, large and cold shards. Linux only. */
import { rowOf } from '../../engine/row/row.js'
import { atMost, median, medianRatio, quantile, short, table, targetsTable, atLeast,
  type Target } from '../measure.js'
import { retailRecords } from '../retail.js'
import { amplificationOf } from './amplification.js'
import { appendCost, openAsOnThread, openBareRows } from './appending.js'
import { largeShardTimes } from './large-shard.js'
import { withFile, type StorageRun } from './storage-run.js'
import { coldGets, coldRestart, overBudget } from './cold-shards.js'
import { rememberedDeletes } from './deletes.js'
import { rememberedIncrements } from './increments.js'
import { flushRates } from './flushes.js'

export interface StorageReport {
  readonly suite: 'storage'
  /** Those that have no bound. */
  readonly figures: Readonly<Record<string, number>>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

const ROUNDS = 15
/** They are not counted: the compiler works in them. */
const WARM_UP_ROUNDS = 2

const PARTS = {
  appending,
  amplification,
  'large shard': largeShard,
  flushes,
  restart: coldRestart,
  'cold gets': coldGets,
  budget: overBudget,
  deletes: rememberedDeletes,
  increments: rememberedIncrements
}

/** @param only a part of the name of one of PARTS; '' for all */
export async function runStorage (quick: boolean, only: string): Promise<StorageReport> {
  const records = await retailRecords(quick)
  const rows = records.map(rowOf)
  const run: StorageRun = { scale: quick ? 200 : 1, records, rows, figures: {}, targets: [] }
  for (const [name, part] of Object.entries(PARTS)) if (name.includes(only)) await part(run)
  const { figures, targets } = run
  if (targets.length === 0) throw new Error(`the parts are: ${Object.keys(PARTS).join(', ')}`)
  return { suite: 'storage', figures, targets, pass: quick || targets.every(({ pass }) => pass) }
}

async function appending ({ scale, figures, targets }: StorageRun): Promise<void> {
  for (const shards of [64, 30_000]) {
    const rounds = []
    for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
      rounds.push({
        bare: await withFile(path => appendCost(openBareRows(path), shards, 1400 / scale)),
        store: await withFile(path =>
          appendCost(openAsOnThread(path, shards), shards, 1400 / scale)
        )
      })
    }
    rounds.splice(0, WARM_UP_ROUNDS)
    for (const unit of ['microseconds', 'bytes'] as const) {
      const name = `${shards} shards: ${unit} per record`
      const store = rounds.map(round => round.store[unit])
      const bare = rounds.map(round => round.bare[unit])
      figures[name] = median(store)
      targets.push(atMost(`${name} / bare rows`, medianRatio(store, bare), 1.5))
    }
  }
}

/** Commits of 400 records, on the thread as a node makes them, beside a row for each record. */
async function flushes ({ scale, rows, figures, targets }: StorageRun): Promise<void> {
  for (const durability of ['async', 'sync'] as const) {
    const [ours, bare]: [number[], number[]] = [[], []]
    for (let round = 0; round < 5; round++) {
      const rates = await withFile(path => flushRates(path, rows, durability, 400 / scale))
      ours.push(rates.store)
      bare.push(rates.upserts)
    }
    figures[`durable flushes, ${durability}: records/s`] = median(ours)
    targets.push(
      atLeast(`durable flushes, ${durability} / bare upserts`, medianRatio(ours, bare), 0.5)
    )
  }
}

/** Each shard is folded several times: a shorter run would flatter. */
async function amplification ({ scale, rows, targets }: StorageRun): Promise<void> {
  for (const [shards, records, puts] of [[64, 1e5, 1e6], [30_000, 1e6, 1e7]] as const) {
    for (const keys of ['uniform', 'Zipf'] as const) {
      const load = { shards, keys, records: records / scale, puts: puts / scale }
      const value = await withFile(path => amplificationOf(path, rows, load))
      targets.push(atMost(`${shards} shards, ${keys} keys: write amplification`, value, 4))
    }
  }
}

async function largeShard ({ scale, rows, figures, targets }: StorageRun): Promise<void> {
  const times = await withFile(path => largeShardTimes(path, rows, 1_000_000 / scale))
  figures['large shard: the fold in one turn, ms'] = median(times.atOnce)
  for (const [what, mostMs] of [['fold', 10], ['get', 20], ['page', 20]] as const) {
    const name = `large shard: ${what === 'fold' ? 'a turn of the fold' : `a ${what} from disk`}`
    figures[`${name}, p50, ms`] = median(times[what])
    figures[`${name}, longest, ms`] = quantile(times[what], 1)
    targets.push(atMost(`${name}, p99, ms`, quantile(times[what], 0.99), mostMs))
  }
}

export function storageTable ({ figures, targets }: StorageReport): string {
  const rows = Object.entries(figures).map(([name, value]) => [name, short(value)])
  return [table(rows), targetsTable(targets)].join('\n\n')
}
