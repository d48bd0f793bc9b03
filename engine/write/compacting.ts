/**
 * How a shard compacts the operations on its counters, maxima and minima (fields/summaries.ts), and
 * the values that are hidden in its sequenced fields (fields/sequenced.ts).
 */
import type { StateVector } from '../base/state-vector.js'
import { isAggregate, type AggregateClaim } from '../fields/aggregate-claims.js'
import type { Claim } from '../fields/kinds.js'
import { compacted, type SequencedClaim } from '../fields/sequenced.js'
import { coveredBy, groupsToCompact, isWorthIt, summarize,
  type CompactionTimes } from '../fields/summaries.js'
import { isBelow, isMute } from '../garbage/garbage.js'
import type { Limits } from '../limits.js'
import { eachLogged } from '../log/walking.js'
import { Entry } from '../record/entry.js'
import { claimsAbout, claimsOf, entriesOf, type Index } from '../record/record.js'
import { NO_ROW } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import type { Steps } from '../steps.js'
import { flush } from './flushing.js'

export interface CompactionOptions extends CompactionTimes {
  /**
   * The entries that every replica and region has. Others wait for the replay window, after which
   * no copy of them would be recognized anyway. Default: all.
   */
  readonly stable?: StateVector
  /** The records to compact. Default: all. */
  readonly keys?: ReadonlySet<string>
}

interface Planned {
  readonly claims: readonly Claim[]
  /** Of its claims, in their order. */
  readonly entries: readonly Entry[]
  readonly rows: number
  /** Makes the claims that take their place. */
  readonly compact: () => readonly Claim[]
}

/** Whether `compactOperations` would do anything. */
export function* hasCompactable (state: ShardState, options: CompactionOptions): Steps<boolean> {
  let isFound = false
  yield* eachRecord(state, head => !(isFound = planFor(state, head, options).length > 0))
  return isFound
}

/**
 * The shard may change between two steps, and the rest may be left out.
 * @returns how many summaries it wrote
 */
export function* compactOperations (state: ShardState, options: CompactionOptions): Steps<number> {
  flush(state)
  const planned: Planned[] = []
  yield* eachRecord(state, head => {
    for (const each of planFor(state, head, options)) planned.push(each)
    return true
  })
  let [written, left] = [0, 0]
  for (const { claims, entries, rows, compact } of planned) {
    if ((left -= rows + claims.length) < 0) {
      flush(state)
      yield
      flush(state)
      left = state.limits.maxItemsPerStep
    }
    // A claim that has lost rows since would bring them back. The next round takes it.
    const isCurrent = claims.every((claim, i) =>
      entries[i]?.live === true && claimsOf(entries[i]).includes(claim)
    )
    if (!isCurrent) continue
    const { key } = entries[0] as Entry
    const version = entries.reduce((latest, entry) => Math.max(latest, entry.version), 0)
    // Both entries get into one delta, since a flush never separates those of a record.
    for (const claim of compact()) {
      const extra = { expires: 0, late: 0, claims: [claim] }
      const entry = new Entry(key, version, state.now(), NO_ROW, false, 0, 0, extra)
      state.pending.add(entry)
      state.admit(entry)
    }
    state.onRecord?.(key)
    written++
    state.report({ type: 'operations-compacted', shard: state.shard })
  }
  flush(state)
  return written
}

/** Visits the records with claims, each by its first entry. */
function eachRecord (state: ShardState, visit: (head: Entry) => boolean): Steps {
  const { log, limits, table } = state
  const seen = new Set<string>()
  return eachLogged(log, limits, ({ key, hasClaims }) => {
    if (!hasClaims || seen.has(key)) return true
    const head = table.get(key) as Entry
    if (head.next !== null) seen.add(key)
    return visit(head)
  }, 'objects')
}

function planFor (state: ShardState, head: Entry, options: CompactionOptions): Planned[] {
  if (options.keys?.has(head.key) === false) return []
  const summaries = planSummaries(state, head, options)
  return head.next === null && claimsOf(head).length < 2
    ? summaries
    : summaries.concat(planSequenced(head, options))
}

/** A delete that is dated between the claims of a field has had `minAge` to arrive. */
function planSequenced (head: Entry, options: CompactionOptions): Planned[] {
  const { stable, now, replayWindow, minAge } = options
  const found: Array<{ readonly claim: SequencedClaim, readonly entry: Entry }> = []
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.incarnation === 0 || entry.stamp + minAge > now) continue
    if (stable !== undefined && !isBelow(entry, stable) && entry.stamp + replayWindow > now) {
      continue
    }
    for (const claim of claimsOf(entry)) {
      if (claim.kind === 'sequenced') found.push({ claim, entry })
    }
  }
  if (found.length < 2) return []
  return [...Map.groupBy(found, ({ claim }) => claim.field).values()]
    .filter(({ length }) => length > 1)
    .map(ofField => {
      const claims = ofField.map(({ claim }) => claim)
      const entries = ofField.map(({ entry }) => entry)
      return { claims, entries, rows: 0, compact: () => [compacted(claims)] }
    })
}

function planSummaries (
  { limits, incarnation }: ShardState,
  head: Entry,
  options: CompactionOptions
): Planned[] {
  const { stable, now, replayWindow } = options
  if (!mayBeWorthIt(head, limits)) return []
  const entryOf = new Map<AggregateClaim, Entry>()
  for (const entry of entriesOf(head)) {
    for (const claim of claimsOf(entry)) {
      if (isAggregate(claim) && claim.form !== 'ids') entryOf.set(claim, entry)
    }
  }
  const isReady = (batch: AggregateClaim): boolean =>
    batch.clock !== Infinity && batch.keepUntil <= now &&
    (stable === undefined || isBelow(entryOf.get(batch) as Entry, stable) ||
      batch.keepUntil + replayWindow <= now)
  const isUrgent = (claim: AggregateClaim): boolean =>
    isStranded(claim, entryOf.get(claim) as Entry)
  const series = Map.groupBy(entryOf.keys(), it => `${it.kind} ${coveredBy(it).of} ${it.field}`)
  return [...series.values()].flatMap(claims =>
    groupsToCompact(claims, { isReady, isUrgent }, options, limits)
  )
    .filter(({ claims }) => claims.some(claim => claim.value !== undefined || isUrgent(claim)))
    .map(group => ({
      ...group,
      entries: group.claims.map(claim => entryOf.get(claim) as Entry),
      compact: () => summarize(group, incarnation, options)
    }))
}

/** Most records have too few operations, and are passed without any allocation. */
function mayBeWorthIt (head: Entry, limits: Limits): boolean {
  let [claims, rows] = [0, 0]
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    for (const claim of claimsOf(entry)) {
      if (!isAggregate(claim) || claim.form === 'ids') continue
      if (isStranded(claim, entry)) return true
      claims++
      rows += claim.count
    }
  }
  return isWorthIt(claims, rows, limits)
}

/** Whether an entry keeps deleted data that cannot be purged before its record is compacted. */
export function keepsDeleted (index: Pick<Index, 'get'>, entry: Entry): boolean {
  return claimsOf(entry).some(claim => {
    if (isAggregate(claim)) return claim.form !== 'ids' && isStranded(claim, entry)
    return claim.kind === 'sequenced' && claim.value === undefined &&
      claimsAbout(index.get(entry.key), claim.field, kind => kind.name === claim.kind).length > 1
  })
}

/** A deleted batch beside a live claim is not purged with its entry, and would keep its name. */
function isStranded (claim: AggregateClaim, entry: Entry): boolean {
  return claim.value === undefined && !isMute(entry)
}
