/**
 * Compacts the operations on a shard's counters, maxima and minima (engine/fields/aggregates.ts),
 * and the hidden values of its sequenced fields (fields/sequenced.ts).
 */
import type { StateVector } from '../base/state-vector.js'
import { isAggregate, type AggregateState, coveredBy, groupsToCompact, isWorthCompacting, summarize,
  type CompactionTimes } from '../fields/aggregates.js'
import type { FieldState } from '../fields/registry.js'
import { compacted, type SequencedState } from '../fields/sequenced.js'
import { isBelow, isTombstone } from '../tombstones/purge-rules.js'
import type { Limits } from '../limits.js'
import { eachLogged } from '../log/log.js'
import { Entry } from '../record/entry.js'
import { statesOfField, fieldStatesOf, entriesOf, type Index } from '../record/record.js'
import { NO_ROW } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import type { Steps } from '../time-slices.js'
import { flush } from './flush.js'

export interface CompactionOptions extends CompactionTimes {
  /**
   * The entries that every replica and region has. Other entries wait for the replay window, after
   * which a duplicate would not be recognized anyway. Default: all.
   */
  readonly stable?: StateVector
  /** The records to compact. Default: all. */
  readonly keys?: ReadonlySet<string>
}

interface PlannedCompaction {
  readonly fieldStates: readonly FieldState[]
  /** The entry of each field state, in the same order. */
  readonly entries: readonly Entry[]
  readonly rows: number
  /** Makes the field states that replace them. */
  readonly compact: () => readonly FieldState[]
}

/** Whether `compactOperations` would do anything. */
export function* hasCompactable (state: ShardState, options: CompactionOptions): Steps<boolean> {
  let isFound = false
  yield* eachRecord(state, head => !(isFound = planFor(state, head, options).length > 0))
  return isFound
}

/**
 * Compacts operations in steps. The shard may change between two steps, and the caller may stop
 * early.
 * @returns how many summaries it wrote
 */
export function* compactOperations (state: ShardState, options: CompactionOptions): Steps<number> {
  flush(state)
  const planned: PlannedCompaction[] = []
  yield* eachRecord(state, head => {
    for (const each of planFor(state, head, options)) planned.push(each)
    return true
  })
  let [written, left] = [0, 0]
  for (const { fieldStates, entries, rows, compact } of planned) {
    if ((left -= rows + fieldStates.length) < 0) {
      flush(state)
      yield
      flush(state)
      left = state.limits.maxItemsPerStep
    }
    // If a field state has lost operations since the planning, its summary would revive them. Leave
    // it to the next round.
    const isCurrent = fieldStates.every((fieldState, i) =>
      entries[i]?.live === true && fieldStatesOf(entries[i]).includes(fieldState)
    )
    if (!isCurrent) continue
    const { key } = entries[0] as Entry
    const version = entries.reduce((latest, entry) => Math.max(latest, entry.version), 0)
    // Both entries end up in one delta, since a flush never separates the entries of a record.
    for (const fieldState of compact()) {
      const extra = { expires: 0, late: 0, fieldStates: [fieldState] }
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

/** Visits the records with field states, each by its first entry. */
function eachRecord (state: ShardState, visit: (head: Entry) => boolean): Steps {
  const { log, limits, table } = state
  const seen = new Set<string>()
  return eachLogged(log, limits, ({ key, hasFieldStates }) => {
    if (!hasFieldStates || seen.has(key)) return true
    const head = table.get(key) as Entry
    if (head.next !== null) seen.add(key)
    return visit(head)
  }, 'objects')
}

function planFor (state: ShardState, head: Entry, options: CompactionOptions): PlannedCompaction[] {
  if (options.keys?.has(head.key) === false) return []
  const summaries = planSummaries(state, head, options)
  return head.next === null && fieldStatesOf(head).length < 2
    ? summaries
    : summaries.concat(planSequenced(head, options))
}

/**
 * Plans the compaction of sequenced fields. It waits for the replay window, in which a delete may
 * still arrive whose timestamp lies between two field states. A purge, which names its keys, must
 * erase hidden values sooner.
 */
function planSequenced (head: Entry, options: CompactionOptions): PlannedCompaction[] {
  const { stable, now, replayWindow, keys } = options
  const minAge = keys === undefined ? replayWindow : options.minAge
  const found: Array<{ readonly claim: SequencedState, readonly entry: Entry }> = []
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.incarnation === 0 || entry.stamp + minAge > now) continue
    if (stable !== undefined && !isBelow(entry, stable) && entry.stamp + replayWindow > now) {
      continue
    }
    for (const claim of fieldStatesOf(entry)) {
      if (claim.kind === 'sequenced') found.push({ claim, entry })
    }
  }
  if (found.length < 2) return []
  return [...Map.groupBy(found, ({ claim }) => claim.field).values()]
    .filter(({ length }) => length > 1)
    .map(ofField => {
      const fieldStates = ofField.map(({ claim }) => claim)
      const entries = ofField.map(({ entry }) => entry)
      return { fieldStates, entries, rows: 0, compact: () => [compacted(fieldStates)] }
    })
}

function planSummaries (
  { limits, incarnation }: ShardState,
  head: Entry,
  options: CompactionOptions
): PlannedCompaction[] {
  const { stable, now, replayWindow } = options
  if (!mayBeWorthIt(head, limits)) return []
  const entryOf = new Map<AggregateState, Entry>()
  for (const entry of entriesOf(head)) {
    for (const fieldState of fieldStatesOf(entry)) {
      if (isAggregate(fieldState) && fieldState.form !== 'ids') entryOf.set(fieldState, entry)
    }
  }
  const isReady = (batch: AggregateState): boolean =>
    batch.clock !== Infinity && batch.keepUntil <= now &&
    (stable === undefined || isBelow(entryOf.get(batch) as Entry, stable) ||
      batch.keepUntil + replayWindow <= now)
  const isUrgent = (fieldState: AggregateState): boolean =>
    isStranded(fieldState, entryOf.get(fieldState) as Entry)
  const series = Map.groupBy(entryOf.keys(), it => `${it.kind} ${coveredBy(it).of} ${it.field}`)
  return [...series.values()].flatMap(fieldStates =>
    groupsToCompact(fieldStates, { isReady, isUrgent }, options, limits)
  )
    .filter(({ fieldStates }) =>
      fieldStates.some(fieldState => fieldState.value !== undefined || isUrgent(fieldState))
    )
    .map(group => ({
      ...group,
      entries: group.fieldStates.map(fieldState => entryOf.get(fieldState) as Entry),
      compact: () => summarize(group, incarnation, options)
    }))
}

/**
 * A cheap first check. Most records have too few operations, and are skipped without any
 * allocation.
 */
function mayBeWorthIt (head: Entry, limits: Limits): boolean {
  let [fieldStates, rows] = [0, 0]
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    for (const fieldState of fieldStatesOf(entry)) {
      if (!isAggregate(fieldState) || fieldState.form === 'ids') continue
      if (isStranded(fieldState, entry)) return true
      fieldStates++
      rows += fieldState.count
    }
  }
  return isWorthCompacting(fieldStates, rows, limits)
}

/** Whether an entry keeps deleted data that cannot be purged before its record is compacted. */
export function keepsDeleted (index: Pick<Index, 'get'>, entry: Entry): boolean {
  return fieldStatesOf(entry).some(fieldState => {
    if (isAggregate(fieldState)) return fieldState.form !== 'ids' && isStranded(fieldState, entry)
    return fieldState.kind === 'sequenced' && fieldState.value === undefined &&
      statesOfField(index.get(entry.key), fieldState.field, kind => kind.name === fieldState.kind)
        .length > 1
  })
}

/**
 * Whether this is a deleted batch in an entry that is still live. Such a batch is not purged with
 * its entry, and would keep its field name.
 */
function isStranded (fieldState: AggregateState, entry: Entry): boolean {
  return fieldState.value === undefined && !isTombstone(entry)
}
