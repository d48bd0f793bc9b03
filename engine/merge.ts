/**
 * Merges updates from peers and from the store into a shard. An update is decoded completely and
 * compared with what the shard has seen. Then it is either refused, which changes nothing, or
 * applied as a whole.
 *
 * Purged tombstones make this harder in three cases, each of which has a section here: late copies,
 * old removals and the full resync.
 *
 * A merge runs in steps (time-slices.ts), and nothing else may use the shard between them.
 */
import { groupedBy } from './base/collections.js'
import { VERSION_UNITS_PER_MS } from './base/hlc.js'
import { covers, type StateVector } from './base/state-vector.js'
import { LazyMap, LazySet } from './collections.js'
import { NewerReleaseError, UpdateRefusedError, type NewerForm } from './errors.js'
import { idsOf, rowsOf, type AggregateState } from './fields/aggregates.js'
import { isRemembered } from './fields/operation-rows.js'
import { intersectFieldStates, isEndedBy, kindOf, type FieldState } from './fields/registry.js'
import { hides, type SequencedState } from './fields/sequenced.js'
import { cancelsAdd } from './fields/set.js'
import type { Limits } from './limits.js'
import { AS_OBJECT, eachLogged, weightOfEntry } from './log/log.js'
import { decodeImported, decodeUpdate, entriesIn, entryAt, FIRST_IMPORT_CLOCK, partsOfDelta,
  runFrom, runsOf, type ImportedTombstones, type Run } from './log/update.js'
import { tupleOf } from './record/entry-codec.js'
import type { Entry } from './record/entry.js'
import { versionOf } from './record/reading.js'
import { contentOf, entriesConflictingWith, entriesTouchedBy, fieldStatesOf, fieldsWithStates,
  nameOfFieldState, plainEntriesOf, statesOfField, type EntryContent } from './record/record.js'
import { shapeOf } from './row/shape.js'
import type { ShardState } from './shard-state.js'
import { eachInSteps, finish, type Steps } from './time-slices.js'
import { closeWriterSummary } from './tombstone-gc.js'
import { archiveOf, isEmpty } from './tombstones/archive.js'
import { hasIdentity, hasSeen, joinHorizons, lastDropped, NO_HORIZON, purgedRemovalAbove,
  purgedRemovalOf, purgedVersionOf, type Horizon } from './tombstones/horizon.js'
import { isTombstone, writtenAt } from './tombstones/purge-rules.js'
import { expandWriterSummaries, withoutMembers } from './tombstones/writer-summaries.js'
import { flush } from './write/flush.js'
import { bufferInChunks } from './write/operations.js'
import { logAgain } from './write/registers.js'
import { mayNeedUnset, reapplyPurged } from './write/write-buffer.js'
import type { Write } from './write/write.js'

/*
 * Late copies: entries copied by a writer compaction that arrive after the tombstone of their
 * original was purged (SPEC E29). A node may make a copy just before it is partitioned, and the
 * compacted tombstone may be forgotten by the time it returns.
 *
 * A replica that has seen the original knows how much of it is still live: exactly what it holds,
 * in the original or in a copy. So a late copy is trimmed to that. Every other replica that has the
 * copy either receives the tombstone or gets a full resync.
 */

/** Copies, each with the part of it that is still live. */
export type LateCopies = ReadonlyArray<readonly [copy: Entry, counts: EntryContent]>

/**
 * Trims the copies in arriving runs to what this shard still has of their originals. Call it before
 * the runs are appended.
 * @returns the same list if nothing was trimmed
 */
function trimArriving (state: ShardState, runs: readonly Run[]): readonly Run[] {
  // With an empty GC horizon, either nothing was purged or blocks are being loaded, where a copy
  // may follow its dead original.
  if (state.horizon.below.size === 0 || !runs.some(run => run.entries?.some(isCopy))) return runs
  const seen = expandWriterSummaries(state.horizon.eras, state.known)
  let isTrimmed = false
  const stays = (entry: Entry): boolean => {
    if (!isCopy(entry) || !hasOriginal(seen, entry)) return true
    const held = entriesConflictingWith(state.table, entry)
      .filter(other => other.stamp === entry.stamp && originalOf(other) === originalOf(entry))
    const [shape, fieldStates] = [entry.shape, fieldStatesOf(entry)]
    const isLeft = trim(state, entry, contentOf(held))
    isTrimmed ||= entry.shape !== shape || fieldStatesOf(entry) !== fieldStates
    return isLeft
  }
  const left = runs.flatMap(({ incarnation, clock, length, entries }) =>
    runsOf(incarnation, clock, clock + length, entries?.filter(stays) ?? [])
  )
  return isTrimmed ? left : runs
}

/**
 * The local copies that a peer has not seen, each with what the peer still has of the original.
 * @param runs the peer's whole state, before it is merged
 * @param seen all that the peer has seen
 */
function unseenCopies (
  { log, index }: ShardState,
  runs: readonly Run[],
  seen: StateVector
): LateCopies {
  const copies = [...log.stateVector.keys()]
    .flatMap(incarnation => log.live(incarnation, seen.get(incarnation) ?? 0))
    .filter(entry => isCopy(entry) && hasOriginal(seen, entry))
    .map(entry => index.objectOf(entry))
  if (copies.length === 0) return []
  const held = new Map(copies.map(copy => [originalOf(copy), [] as Entry[]]))
  for (const entry of entriesIn(runs)) held.get(originalOf(entry))?.push(entry)
  return copies.map(copy => [copy, contentOf(held.get(originalOf(copy)) ?? [])])
}

/** Call this for each result of `unseenCopies` that is still live after the merge. */
function trimCopy (state: ShardState, copy: Entry, counts: EntryContent): void {
  if (!trim(state, copy, counts)) state.drop(copy)
}

/**
 * Keeps the parts that are tombstones, because a reader may not have seen them yet.
 * @returns whether anything is left
 */
function trim (
  state: ShardState,
  copy: Entry,
  { fields, values, fieldStates }: EntryContent
): boolean {
  const { shape } = copy
  return state.keepOnly(
    copy,
    name => fields.has(name) || !shape.sets(name),
    values,
    fieldState =>
      kindOf(fieldState).onlyHides(fieldState)
        ? fieldState
        : intersectFieldStates(fieldState, fieldStates.get(nameOfFieldState(fieldState)))
  )
}

function isCopy ({ copied }: Entry): boolean {
  return copied !== null
}

function hasOriginal (seen: StateVector, { lineage: { of, clock } }: Entry): boolean {
  return clock < (seen.get(of) ?? 0)
}

/** An id that an entry shares with all its copies. */
function originalOf ({ lineage: { of, clock } }: Entry): string {
  return `${of}:${clock}`
}

/*
 * Old removals: set removals that first meet an add when they are close to being purged (SPEC E21).
 *
 * A retried add may have a duplicate on each side of a partition. A removal on one side cancels
 * both, once it meets them. But replicas purge a removal at different times, and one that has
 * purged it would keep the other duplicate forever, under the same state vector. So the replica at
 * which an add meets an old removal, or its compacted tombstone, writes that removal again.
 *
 * The same is done in three other cases:
 * - A late value meets the removal of a sequenced field (SPEC E31).
 * - Any other tombstone meets an entry from a replica that has purged it and no longer retains it.
 * - An increment has an identity that is in the archive, and so is a duplicate. That identity is
 *   written again.
 *
 * A removal is old after half of tombstoneMinAgeMs. The other half leaves time for the add to
 * spread. A replica writes for an add only when the add arrives and when it is first cancelled, so
 * these writes cannot keep triggering each other.
 */

const KINDS: ReadonlyArray<FieldState['kind']> = ['add', 'remove', 'sequenced']

type SequencedOrder = Pick<SequencedState, 'field' | 'sequence' | 'epoch'>

interface KeptRemoval {
  readonly claim: FieldState
  /**
   * The version of its entry, if that decides a tie: a value with the same sequence number and a
   * later version wins.
   */
  readonly version: number | undefined
}

/**
 * Rewrites the old removals that are above the sequenced operations of a write. Call it before the
 * write is applied, because those operations may be logged even if they lose here.
 * @param keepLoser as in `Shard.write`
 */
export function renewRemovalsAbove (state: ShardState, write: Write, keepLoser: boolean): void {
  const { key, operations = [] } = write
  if (!operations.some(({ kind }) => kind === 'sequenced')) return
  const removals = new OldRemovals(state)
  for (const operation of operations) {
    if (operation.kind !== 'sequenced') continue
    removals.above(key, { ...operation, epoch: operation.at ?? write.version }, keepLoser)
  }
  if (removals.isEmpty) return
  removals.writeAgain()
  flush(state) // The write must not share an entry with the removals.
}

/** Collects the old removals that one update or one write runs into. */
class OldRemovals {
  readonly #state: ShardState
  /** Removals written before this time, in version units, are old. */
  readonly #before: number
  /** Holds each removal once, however many duplicates of its add it meets. */
  readonly #byKey = new LazyMap<string, Map<string, KeptRemoval>>()
  readonly #tombstones = new LazySet<Entry>()

  constructor (state: ShardState) {
    this.#state = state
    this.#before = state.now() - state.tombstoneMinAgeMs / 2 * VERSION_UNITS_PER_MS
  }

  get isEmpty (): boolean {
    return this.#byKey.size === 0
  }

  /**
   * Notes the old removals with a greater sequence number than an operation that is about to be
   * logged.
   */
  above (key: string, made: SequencedOrder, keepLoser: boolean): void {
    const { field, sequence, epoch } = made
    const { index, horizon } = this.#state
    const head = index.get(key)
    for (const entry of entriesTouchedBy(head, shapeOf([field]), false)) {
      for (const fieldState of entry.stamp < this.#before ? fieldStatesOf(entry) : []) {
        if (fieldState.kind !== 'sequenced' || fieldState.field !== field) continue
        if (fieldState.value !== undefined || fieldState.sequence <= sequence) continue
        // A field state with a later timestamp survives behind the removal.
        if (keepLoser || fieldState.epoch < epoch) this.#keep(entry, fieldState)
      }
    }
    this.#keepPurged(key, made, horizon)
  }

  /**
   * Notes the old tombstones that hide a part of an entry. Call it before the entry is added to the
   * index.
   */
  hiding (entry: Entry): void {
    const { index, now } = this.#state
    // Only an event or an operation can be older than an old tombstone.
    if ((entry.version === entry.stamp && !entry.hasFieldStates) || isTombstone(entry)) return
    const fields = entry.hasFieldStates ? fieldsWithStates(entry) : entry.shape.names
    for (const other of plainEntriesOf(index.get(entry.key), fields)) {
      if (other.hasFieldStates || !isTombstone(other) || writtenAt(other, now()) >= this.#before) {
        continue
      }
      const touches = (field: string): boolean => other.clears || other.shape.has(field)
      const isHidden = entry.hasFieldStates
        ? fieldStatesOf(entry).some(fieldState =>
          touches(fieldState.field) && isEndedBy(fieldState, other.version)
        )
        : other.isLaterThan(entry) && fields.some(touches)
      if (isHidden) this.#tombstones.add(other)
    }
  }

  /**
   * Call this for each entry of the update that has field states, before it is added to the index.
   */
  arrives (entry: Entry): void {
    const hasRemovals = fieldStatesOf(entry).some(({ kind }) => KINDS.includes(kind))
    const others = hasRemovals ? entriesConflictingWith(this.#state.index, entry) : []
    for (const other of others) {
      this.#note(entry, other, others)
      this.#note(other, entry, [])
    }
    this.meets(entry, this.#state.horizon)
  }

  /**
   * Notes the purged removals and identities in `horizon` that affect an entry which the owner of
   * that horizon has not seen.
   */
  meets (entry: Entry, horizon: Horizon): void {
    for (const fieldState of fieldStatesOf(entry)) {
      if (fieldState.kind === 'sequenced') this.#keepPurged(entry.key, fieldState, horizon)
      const removal = fieldState.kind === 'add' &&
        purgedRemovalOf(horizon.archive, entry.key, fieldState)
      if (removal) this.#keep(entry, removal)
      if (fieldState.kind === 'counter') this.#keepIdentities(entry, fieldState, horizon)
    }
  }

  #keepIdentities ({ key }: Entry, batch: AggregateState, { archive }: Horizon): void {
    if (batch.identities === 0 || batch.value === undefined || isEmpty(archive)) return
    const { now, incarnation } = this.#state
    // While a call can still be retried, no duplicate of it can have been compacted.
    const isRecent = batch.keepUntil > now()
    const copies = rowsOf(batch).filter(row =>
      !row.isEnded && (isRemembered(row) || (row.identity === 'retry' && !isRecent)) &&
      hasIdentity(archive, key, batch.field, row)
    ).map(row => isRemembered(row) ? row : { ...row, identity: 'id' as const })
    for (const copy of copies) this.#keep({ key }, idsOf(batch.field, incarnation, [copy]))
  }

  /**
   * Notes the purged removal that a field state does not supersede, unless a purged field clear
   * ended that removal.
   */
  #keepPurged (key: string, fieldState: SequencedOrder, horizon: Horizon): void {
    const removal = purgedRemovalAbove(horizon.archive, key, fieldState)
    if (removal === undefined) return
    const resets = [horizon, this.#state.horizon].map(each =>
      purgedVersionOf(each, key, removal.field)
    )
    if (!isEndedBy(removal, Math.max(...resets))) this.#keep({ key }, removal)
  }

  /**
   * Call this for an entry from which a full resync has removed field states. A sequenced one may
   * have hidden a late value here that is still live elsewhere. Unless a field clear caused the
   * loss, a removal with its sequence number is written, which hides that value everywhere.
   * @param had the entry's field states before the resync
   * @param horizon the peer's GC horizon
   */
  lost (entry: Entry, had: readonly FieldState[], horizon: Horizon): void {
    for (const fieldState of had) {
      if (
        fieldState.kind !== 'sequenced' || (entry.live && fieldStatesOf(entry).includes(fieldState))
      ) continue
      const removal = { ...fieldState, value: undefined }
      const isReset = isEndedBy(fieldState, lastDropped(horizon, entry.key, fieldState.field))
      if (!isReset) this.#keep(entry, removal)
      else this.#byKey.get(entry.key)?.delete(nameOf(removal)) // The merge may have noted it.
    }
  }

  /** @param earlier an add that one of these entries has already cancelled is ignored */
  #note (removing: Entry, adding: Entry, earlier: readonly Entry[]): void {
    if (removing.stamp >= this.#before || originalOf(removing) === originalOf(adding)) return
    const isOpen = (add: FieldState): boolean =>
      !earlier.some(entry =>
        fieldStatesOf(entry).some(fieldState => removes(fieldState, add, entry.isLaterThan(adding)))
      )
    const isLater = removing.isLaterThan(adding)
    for (const fieldState of fieldStatesOf(removing)) {
      if (!kindOf(fieldState).onlyHides(fieldState)) continue
      if (!fieldStatesOf(adding).some(add => removes(fieldState, add, isLater) && isOpen(add))) {
        continue
      }
      // Skip a removal that is about to be unset, because a rewritten one would escape that
      // (engine/write/write-buffer.ts).
      const purgedVersion = purgedVersionOf(this.#state.horizon, removing.key, fieldState.field)
      if (fieldState.kind !== 'sequenced' || !isEndedBy(fieldState, purgedVersion)) {
        this.#keep(removing, fieldState)
      }
    }
  }

  #keep ({ key, version }: { key: string, version?: number }, claim: FieldState): void {
    const ofKey = this.#byKey.get(key) ?? new Map<string, KeptRemoval>()
    ofKey.set(nameOf(claim), { claim, version: claim.kind === 'sequenced' ? version : undefined })
    this.#byKey.set(key, ofKey)
  }

  /** Writes the collected removals again. Each keeps its timestamp, so it cancels nothing new. */
  writeAgain (): void {
    const state = this.#state
    for (const tombstone of this.#tombstones) if (tombstone.live) logAgain(state, tombstone)
    let hasVersions = false
    for (const [key, kept] of this.#byKey) {
      for (const [given, some] of groupedBy(kept.values(), ({ version }) => version)) {
        if (state.pending.withFieldStates(key) !== undefined || state.pending.needsFlush()) {
          flush(state)
        }
        hasVersions ||= given !== undefined
        const head = state.index.get(key)
        const stamp = state.now()
        const version = given ?? (head === undefined ? stamp : versionOf(head))
        bufferInChunks(
          state,
          { key, version, stamp },
          some.map(({ claim }) => ({ ...claim })),
          false
        )
      }
    }
    // An operation that shared their entry would raise its version.
    if (hasVersions) flush(state)
  }
}

function nameOf (removal: FieldState): string {
  return JSON.stringify(tupleOf(removal))
}

/** @param isLater whether the entry of the removal is later than that of the add */
function removes (removal: FieldState, add: FieldState, isLater: boolean): boolean {
  if (removal.kind === 'sequenced') return add.kind === 'sequenced' && hides(removal, add, isLater)
  return removal.kind === 'remove' && add.kind === 'add' && cancelsAdd(removal, add)
}

/* Adding the entries of an update to the index, one step at a time. */

/** See the parameters of `mergeRuns`. */
interface MergeFindings {
  readonly removals: OldRemovals | undefined
  readonly late: Map<Entry, ReadonlySet<string>>
}

class Admission {
  /** How many entries it has added, and the greatest write time among them. */
  entries = 0
  maxStamp = 0
  readonly #state: ShardState
  readonly #runs: readonly Run[]
  readonly #findings: MergeFindings
  readonly #spared = new LazyMap<string, boolean>()
  #run = 0
  #place = 0

  /** @param runs must already be covered by the state vector */
  constructor (state: ShardState, runs: readonly Run[], findings: MergeFindings) {
    this.#state = state
    this.#runs = runs
    this.#findings = findings
  }

  /** @returns whether this was the last step */
  step (): boolean {
    const state = this.#state
    const { removals, late } = this.#findings
    const { onRecord, horizon: { newest } } = state
    let left = state.limits.maxItemsPerStep
    for (; this.#run < this.#runs.length; this.#run++, this.#place = 0) {
      const { entries } = this.#runs[this.#run] as Run
      if (entries === null) continue
      let place = this.#place
      this.maxStamp = Math.max(this.maxStamp, greatestStamp(entries, place, place + left))
      for (; place < entries.length && left > 0; place++, left--) {
        const entry = entries[place] as Entry
        const { hasFieldStates } = entry
        if (newest > 0 && (entry.version <= newest || hasFieldStates)) {
          late.set(entry, hasFieldStates ? sparedIn(state, entry, this.#spared) : NO_FIELDS)
        }
        if (hasFieldStates) {
          removals?.arrives(entry)
          left -= fieldStatesOf(entry).length
        }
        // Late entries are checked again afterwards, so they have to stay objects.
        if ((late.size > 0 && late.has(entry)) || !state.admitPacked(entry)) {
          removals?.hiding(entry)
          state.log.push(entry, AS_OBJECT)
          state.admit(entry)
        }
        onRecord?.(entry.key)
      }
      this.#place = place
      if (place < entries.length) return false
      this.entries += place
    }
    return true
  }
}

/**
 * This loop is a separate function so that V8 compiles it without boxing a number for each entry.
 */
function greatestStamp (entries: readonly Entry[], from: number, to: number): number {
  let greatest = 0
  for (let place = from; place < to && place < entries.length; place++) {
    const { writtenAt: writeTime } = entries[place] as Entry
    if (writeTime > greatest) greatest = writeTime
  }
  return greatest
}

const NO_FIELDS: ReadonlySet<string> = new Set()

/**
 * The fields of an entry whose compacted tombstone really belongs to another name. The proof is a
 * surviving older field state: if a tombstone of that field had been purged here, it would have
 * removed that state first.
 * @param known caches the answer for each field, because field states that earlier entries of the
 *   same update added prove nothing
 */
function sparedIn (
  { index, horizon }: ShardState,
  entry: Entry,
  known: LazyMap<string, boolean>
): ReadonlySet<string> {
  const { key } = entry
  const spared = new Set<string>()
  for (const field of fieldsWithStates(entry)) {
    const name = JSON.stringify([key, field])
    let isSpared = known.get(name)
    if (isSpared === undefined) {
      const purgedVersion = purgedVersionOf(horizon, key, field)
      // A field state that shows nothing is never unset, so it can outlive such a tombstone.
      isSpared = purgedVersion !== -1 &&
        statesOfField(index.get(key), field).some(fieldState =>
          !kindOf(fieldState).onlyHides(fieldState) && fieldState.epoch < purgedVersion
        )
      known.set(name, isSpared)
    }
    if (isSpared) spared.add(field)
  }
  return spared
}

export type MergeResult =
  /** `entries` counts the new entries, and `maxStamp` is the greatest write time among them. */
  | {
    readonly outcome: 'merged',
    readonly entries: number,
    readonly maxStamp: number,
    /**
     * The update holds parts that were trimmed as late copies, so a store should not keep it for
     * long.
     */
    readonly isTrimmed?: true
  }
  /** Everything in it was known already. */
  | { readonly outcome: 'known' }
  /** The update starts after entries that this replica has not seen. Fetch those first. */
  | { readonly outcome: 'gap' }
  /** `newer` is the entry that this release cannot read, if that is the reason. */
  | { readonly outcome: 'refused', readonly reason: string, readonly newer?: NewerForm }

/**
 * Runs come from blocks that were decoded one by one. The shard takes ownership of their entries.
 */
export type UpdateOrRuns = Uint8Array | Run[]

/** For updates that this node has stored itself. */
export const ANY_SIZE = {
  maxUpdateBytes: Number.MAX_SAFE_INTEGER,
  maxRunsPerUpdate: Number.MAX_SAFE_INTEGER
} as const

const storedLimits = new WeakMap<Limits, Limits>()

/**
 * The limits with ANY_SIZE applied. The result is cached, because copying all limits takes longer
 * than decoding a small delta.
 */
export function limitsOfStored (limits: Limits): Limits {
  let wide = storedLimits.get(limits)
  if (wide === undefined) storedLimits.set(limits, wide = { ...limits, ...ANY_SIZE })
  return wide
}

/**
 * Decodes an update, and flushes buffered writes so that they are logged before it.
 * @param isFromStore whether this node stored it. If so, it is read whatever its size, because
 *   nothing else has that state of the shard
 * @returns the runs, or the reason for refusing the update
 */
export function readUpdate (
  state: ShardState,
  update: UpdateOrRuns,
  isFromStore = false
): Run[] | MergeResult {
  try {
    const limits = isFromStore ? limitsOfStored(state.limits) : state.limits
    const runs = Array.isArray(update) ? update : decodeUpdate(update, limits)
    flush(state)
    return runs
  } catch (error) {
    return refusedFor(state, error)
  }
}

/**
 * Merges any delta, diff or snapshot, unless the shard lacks its causal dependency
 * (engine/log/update.ts).
 */
export function mergeAny (
  state: ShardState,
  given: UpdateOrRuns,
  isFromStore: boolean
): MergeResult {
  let update = given
  try {
    if (!Array.isArray(given)) {
      const imported = decodeImported(given)
      if (imported !== undefined) return mergeImported(state, imported)
      const { dependency, update: rest } = partsOfDelta(given, state.limits)
      if (dependency.size > 0 && !hasSeen(state, dependency)) return { outcome: 'gap' }
      if (rest === null) {
        flush(state)
        const outcome = closeWriterSummary(state, dependency)
        return outcome === 'merged' ? { outcome, entries: 0, maxStamp: 0 } : { outcome }
      }
      update = rest
    }
  } catch (error) {
    return refusedFor(state, error)
  }
  const runs = readUpdate(state, update, isFromStore)
  return Array.isArray(runs) ? finish(mergeUpdate(state, runs, isFromStore)) : runs
}

function mergeImported (
  state: ShardState,
  { incarnation, clock, newest, table }: ImportedTombstones
): MergeResult {
  const end = Math.max(FIRST_IMPORT_CLOCK, state.end(incarnation))
  if (clock !== end) return { outcome: clock < end ? 'known' : 'gap' }
  flush(state)
  const added = { below: new Map([[incarnation, clock + 1]]), archive: archiveOf(table), newest }
  state.horizon = joinHorizons(state.horizon, { ...NO_HORIZON, ...added }, state.limits)
  return { outcome: 'merged', entries: 0, maxStamp: 0 }
}

/**
 * Merges an update, and then makes the writes that follow from it. It unsets new entries that
 * tombstones purged here would have hidden, and rewrites old removals.
 * @param isFromStore if true, nothing is written, because that was done when the update first
 *   arrived
 */
export function* mergeUpdate (
  state: ShardState,
  runs: readonly Run[],
  isFromStore: boolean
): Steps<MergeResult> {
  const late = new Map<Entry, ReadonlySet<string>>()
  const removals = isFromStore ? undefined : new OldRemovals(state)
  const result = yield* mergeRuns(state, runs, removals, late)
  removals?.writeAgain()
  if (isFromStore || late.size === 0) return result
  yield* eachInSteps(late, state.limits, ([entry, spared]) => {
    // An earlier unset may have reused the object of this entry, which is then a live tombstone.
    if (mayNeedUnset(entry)) reapplyPurged(state, entry, state.horizon, spared)
  })
  return result
}

/**
 * Merges an update without making any writes.
 * @param removals is shown each new entry with field states. Undefined for an update from our own
 *   store
 * @param late collects the new entries that tombstones purged here may have hidden, each with the
 *   fields that are known to be unaffected
 */
function* mergeRuns (
  state: ShardState,
  runs: readonly Run[],
  removals: OldRemovals | undefined,
  late = new Map<Entry, ReadonlySet<string>>()
): Steps<MergeResult> {
  const { maxItemsPerStep } = state.limits
  const fresh: Run[] = []
  const ends = new Map<number, number>()
  let runsChecked = 0
  for (const run of runs) {
    if (++runsChecked % maxItemsPerStep === 0) yield
    const end = ends.get(run.incarnation) ?? state.end(run.incarnation)
    if (run.clock > end) return { outcome: 'gap' }
    const part = runFrom(run, end)
    if (part === null) continue
    // If a retired incarnation writes again, its whole range of clocks returns to the log.
    if (!ends.has(run.incarnation)) fresh.push(...state.retiredPart(run.incarnation))
    fresh.push(part)
    ends.set(run.incarnation, part.clock + part.length)
  }
  if (fresh.length === 0) return { outcome: 'known' }
  const { shard, incarnation, log: { stateVector } } = state
  // An update from the store is exempt, because a shard that was cold finds its own entries there.
  if (ends.has(incarnation) && removals !== undefined) {
    state.report({ type: 'own-incarnation', shard, incarnation })
    return refuse(
      state,
      'own-incarnation',
      `it has entries under this process's incarnation id ${incarnation} that this process ` +
        'never wrote'
    )
  }
  const unknown = [...ends.keys()].filter(each => !stateVector.has(each)).length
  // Reserve a place for our own incarnation, since our writes cannot be refused.
  const own = stateVector.has(incarnation) ? 0 : 1
  // A store may still list retired incarnations, if the compaction that removes them did not
  // finish.
  const most = removals === undefined ? Infinity : state.limits.maxIncarnationsPerShard
  if (unknown > 0 && stateVector.size + unknown + own > most) {
    return refuse(state, 'too-many-incarnations', `${unknown} more`)
  }
  const trimmed = trimArriving(state, fresh)
  state.log.append(trimmed)
  const admission = new Admission(state, trimmed, { removals, late })
  while (!admission.step()) yield
  state.moved()
  state.settle()
  const { entries, maxStamp } = admission
  const result = { outcome: 'merged', entries, maxStamp } as const
  return trimmed === fresh ? result : { ...result, isTrimmed: true }
}

/** @throws the error again, unless the update caused it */
function refusedFor (state: ShardState, error: unknown): MergeResult {
  if (error instanceof NewerReleaseError) {
    state.noteNewerRelease(error)
    return { outcome: 'refused', reason: error.reason, newer: error.form }
  }
  if (error instanceof UpdateRefusedError) return refuse(state, error.reason, error.message)
  throw error
}

function refuse (state: ShardState, reason: string, detail: string): MergeResult {
  state.report({ type: 'update-refused', shard: state.shard, reason, detail })
  return { outcome: 'refused', reason }
}

/*
 * Full resync: taking over the whole state of a peer that has purged tombstones which this shard
 * had not seen. No replica can send those tombstones any more, so the shard infers their effect by
 * comparison. From every entry that the peer has seen, it drops the fields and field states that
 * the peer no longer has, and the entry itself if nothing is left.
 */

/**
 * Nothing else may use the shard between two steps.
 * @param runs the peer's whole state
 * @param horizon the peer's GC horizon
 */
export function* fullResync (
  state: ShardState,
  runs: readonly Run[],
  horizon: Horizon
): Steps<MergeResult> {
  const { limits, log } = state
  const before = expandWriterSummaries(state.horizon.eras, state.known)
  // An entry that is new here already matches the peer's. On a new replica, all entries are new.
  const isNew = ({ incarnation, clock }: Entry): boolean => clock >= (before.get(incarnation) ?? 0)
  const byIncarnation = new Map<number, Run[]>()
  const seen = expandWriterSummaries(horizon.eras, horizon.below)
  yield* eachInSteps(runs, limits, run => {
    seen.set(run.incarnation, run.clock + run.length)
    if (byIncarnation.get(run.incarnation)?.push(run) === undefined) {
      byIncarnation.set(run.incarnation, [run])
    }
  })
  const removals = new OldRemovals(state)
  const copies = unseenCopies(state, runs, seen)
  const result = yield* mergeRuns(state, runs, removals)
  if (result.outcome === 'gap' || result.outcome === 'refused') return result
  for (const [copy, counts] of copies.filter(([{ live }]) => live)) {
    const had = fieldStatesOf(copy)
    trimCopy(state, copy, counts)
    removals.lost(copy, had, horizon)
  }
  const entries: Entry[] = []
  // A new replica has no entry to compare, and no GC horizon that could hide one.
  if (before.size > 0) yield* eachLogged(log, limits, entry => entries.push(entry) > 0)
  let dropped = 0
  yield* eachInSteps(entries, limits, entry => {
    if (!entry.live || isNew(entry) || entry.clock >= (seen.get(entry.incarnation) ?? 0)) return
    const theirs = entryAt(byIncarnation.get(entry.incarnation) ?? [], entry.clock)
    const had = fieldStatesOf(entry)
    if (theirs === undefined || !trimToPeer(state, entry, theirs)) {
      state.drop(entry)
      dropped++
    }
    removals.lost(entry, had, horizon)
  }, weightOfEntry)
  // If only one side has seen a field and the other side has purged its tombstone, unset the field
  // with a write, because a third replica may have seen it. If each side is below the other's GC
  // horizon, that also applies to the entries that came from the peer.
  const theirsToo = !covers(seen, state.horizon.below)
  yield* eachInSteps(entries, limits, entry => {
    if (!mayNeedUnset(entry)) return
    const isMine = entry.clock >= (seen.get(entry.incarnation) ?? 0)
    if (isMine) {
      removals.meets(entry, horizon)
      reapplyPurged(state, entry, horizon)
    }
    if (theirsToo && isNew(entry)) reapplyPurged(state, entry, state.horizon)
  }, weightOfEntry)
  state.horizon = joinHorizons(state.horizon, horizon, state.limits)
  forgetRetired(state, horizon)
  removals.writeAgain()
  state.report({ type: 'shard-reset', shard: state.shard, dropped })
  return {
    outcome: 'merged',
    entries: result.outcome === 'merged' ? result.entries : 0,
    maxStamp: result.outcome === 'merged' ? result.maxStamp : 0
  }
}

/**
 * Forgets incarnations that the peer has retired and that this shard had not seen completely. Left
 * in the log, one would block its own later entries and every reader (SPEC E22). The members of the
 * peer's writer summaries are forgotten too.
 */
function forgetRetired (state: ShardState, { eras }: Horizon): void {
  const { log, horizon: { below } } = state
  const others = withoutMembers(eras, log.stateVector)
  const retired = [...log.stateVector].filter(([incarnation, end]) =>
    (end < (below.get(incarnation) ?? 0) || !others.has(incarnation)) &&
    !log.hasLive(incarnation)
  )
  state.forget(retired.map(([incarnation]) => incarnation))
}

/**
 * Trims an entry to what the peer has of it.
 * @returns whether anything is left
 */
function trimToPeer (state: ShardState, entry: Entry, theirs: Entry): boolean {
  if (entry.shape === theirs.shape && !entry.hasFieldStates) return true
  const { fields, values, fieldStates } = contentOf([theirs])
  return state.keepOnly(
    state.index.objectOf(entry),
    name => fields.has(name),
    values,
    fieldState => intersectFieldStates(fieldState, fieldStates.get(nameOfFieldState(fieldState)))
  )
}
