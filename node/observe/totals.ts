/**
 * Makes counters behave as Prometheus expects (SPEC H3). Each exists with 0 before it first counts,
 * or `increase` would miss the first failure. None decreases while the process runs.
 */
import { PHASES } from '../../replication/membership/phase-names.js'
import { REPAIR_CAUSES, REPAIR_PARTS } from '../../replication/rounds/repair-tally.js'
import type { MillpondEvent } from '../events.js'
import { COUNTERS, type Count, type CounterName } from './counters.js'
import type { MetricsSnapshot } from './gauges.js'
import { SHARD_MOVES } from './histograms.js'

type ValueOf<T, L extends string> = Extract<MillpondEvent, { type: T }> extends
  Record<L, infer V extends string> ? V : never

/** The compiler refuses a list that lacks a value of the event. */
const valuesOf = <V extends string>(values: Record<V, 0>): string[] => Object.keys(values)

/**
 * The values of each counter's label other than `cache`. A counter that is not listed has no such
 * label, or one with an open set of values, such as a reason, a code or a consumer group.
 */
const LABEL_VALUES: { readonly [name in CounterName]?: readonly string[] } = {
  millpond_members_left_total: valuesOf<ValueOf<'member-left', 'why'>>({
    goodbye: 0,
    silent: 0,
    replaced: 0
  }),
  millpond_conflicts_total: ['name-taken', 'name-lost', 'config-conflict', 'own-incarnation'],
  millpond_group_phases_total: PHASES,
  millpond_upkeep_failures_total: valuesOf<ValueOf<'upkeep-failed', 'work'>>({
    expiry: 0,
    tombstones: 0,
    operations: 0,
    roster: 0,
    groups: 0,
    incarnations: 0,
    scrub: 0,
    split: 0
  }),
  millpond_scrub_differences_total: valuesOf<ValueOf<'scrub-differs', 'verdict'>>({
    outvoted: 0,
    'peer-outvoted': 0,
    'no-majority': 0,
    store: 0
  }),
  millpond_region_link_changes_total: valuesOf<ValueOf<'region-link', 'state'>>({
    linked: 0,
    silent: 0,
    refused: 0
  }),
  millpond_repair_bytes_total: REPAIR_PARTS,
  millpond_repaired_shards_total: REPAIR_CAUSES,
  millpond_shard_moves_total: SHARD_MOVES,
  millpond_shard_move_entries_total: SHARD_MOVES,
  millpond_shard_uses_total: ['hit', 'miss'],
  millpond_tombstones_collected_total: ['yes', 'no'],
  millpond_consumers_ended_total: valuesOf<ValueOf<'consumer-ended', 'why'>>({
    stopped: 0,
    idle: 0,
    stalled: 0,
    closed: 0,
    error: 0
  }),
  millpond_consumer_reset_shards_total: valuesOf<ValueOf<'consumer-reset', 'why'>>({
    floor: 0,
    patience: 0,
    group: 0
  }),
  millpond_change_failures_total: valuesOf<ValueOf<'handler-threw', 'outcome'>>({
    retry: 0,
    'dead-letter': 0,
    stop: 0
  })
}

/** @param cache selects the counters of this cache. Default: those without a cache label */
export function initializeCounters (count: Count, cache?: string): void {
  for (const name of Object.keys(COUNTERS) as CounterName[]) {
    const labels: readonly string[] = COUNTERS[name][1]
    if (labels.includes('cache') !== (cache !== undefined)) continue
    const known = cache === undefined ? {} : { cache }
    const other = labels.find(label => label !== 'cache')
    if (other === undefined) count(name, known, 0)
    else for (const value of LABEL_VALUES[name] ?? []) count(name, { ...known, [other]: value }, 0)
  }
}

/** Counts by how much the sums in a status have grown since the last scrape. */
export class StatusTotals {
  readonly #count: Count
  /** At most one for each placement group, and a few for each cache. */
  readonly #last = new Map<string, number>()

  constructor (count: Count) {
    this.#count = count
  }

  follow ({ caches = {} }: MetricsSnapshot): void {
    for (
      const [cache, { fetchedBytes, held, residency, repair, scrub }] of Object.entries(caches)
    ) {
      this.#countGrowth('millpond_fetched_bytes_total', { cache }, fetchedBytes)
      const { waitedMs = 0, urgentBytes = 0 } = caches[cache]?.repairLimits ?? {}
      this.#countGrowth('millpond_repair_wait_seconds_total', { cache }, waitedMs / 1000)
      this.#countGrowth('millpond_repair_urgent_bytes_total', { cache }, urgentBytes)
      this.#countGrowth('millpond_scrub_comparisons_total', { cache }, scrub.compared)
      // Track each placement group separately, because their sum falls when one moves away.
      for (const { group, sequence } of held) {
        this.#countGrowth('millpond_published_batches_total', { cache }, sequence, group)
      }
      this.#countGrowth('millpond_repair_rounds_total', { cache }, repair.rounds)
      this.#countGrowth('millpond_repair_bound_bytes_total', { cache }, repair.boundBytes)
      for (const [part, bytes] of Object.entries(repair.bytes)) {
        this.#countGrowth('millpond_repair_bytes_total', { cache, part }, bytes)
      }
      for (const [cause, shards] of Object.entries(repair.repairedShards)) {
        this.#countGrowth('millpond_repaired_shards_total', { cache, cause }, shards)
      }
      for (const { region, bytes, entries, resets } of caches[cache]?.regions ?? []) {
        this.#countGrowth('millpond_region_bytes_total', { cache, region }, bytes)
        this.#countGrowth('millpond_region_entries_total', { cache, region }, entries)
        this.#countGrowth('millpond_region_resets_total', { cache, region }, resets)
      }
      if (residency === undefined) continue
      this.#countGrowth('millpond_shard_uses_total', { cache, outcome: 'hit' }, residency.hits)
      this.#countGrowth('millpond_shard_uses_total', { cache, outcome: 'miss' }, residency.misses)
    }
  }

  #countGrowth (name: CounterName, labels: Record<string, string>, value: number, part = 0): void {
    const key = [name, ...Object.values(labels), part].join(' ')
    const last = this.#last.get(key) ?? 0
    this.#count(name, labels, value < last ? value : value - last)
    this.#last.set(key, value)
  }

  /** Call it if the next status will come from another incarnation. */
  forget (): void {
    this.#last.clear()
  }
}
