/**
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
import { isEmpty } from '../archive/archive.js'
import { idsOf, rowsOf, type AggregateState } from '../fields/aggregate-claims.js'
import { isRemembered } from '../fields/operation-rows.js'
import { groupedBy } from '../base/grouped.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isEndedBy } from '../fields/claims.js'
import type { FieldState } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { hides, type SequencedState } from '../fields/sequenced.js'
import { cancelsAdd } from '../fields/set.js'
import { purgedVersionOf, lastDropped, type Horizon } from '../garbage/floor.js'
import { isTombstone, writtenAt } from '../garbage/garbage.js'
import { hasIdentity } from '../garbage/identities.js'
import { purgedRemovalAbove, purgedRemovalOf } from '../garbage/removals.js'
import { tupleOf } from '../record/claim-tuples.js'
import type { Entry } from '../record/entry.js'
import { versionOf } from '../record/reading.js'
import { fieldStatesOf, entriesConflictingWith, entriesTouchedBy, fieldsWithStates,
  plainEntriesOf } from '../record/record.js'
import { shapeOf } from '../row/shape.js'
import type { ShardState } from '../shard-state.js'
import { logAgain } from '../write/buffered-fields.js'
import { bufferInChunks } from '../write/buffered-operations.js'
import { flush } from '../write/flushing.js'
import type { Write } from '../write/write.js'
import { originalOf } from './late-copies.js'
import { LazyMap, LazySet } from '../lazy-collections.js'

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
export class OldRemovals {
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
      if (other.hasFieldStates || !isTombstone(other) || writtenAt(other, now()) >= this.#before) continue
      const touches = (field: string): boolean => other.clears || other.shape.has(field)
      const isHidden = entry.hasFieldStates
        ? fieldStatesOf(entry).some(fieldState => touches(fieldState.field) && isEndedBy(fieldState, other.version))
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
      const removal = fieldState.kind === 'add' && purgedRemovalOf(horizon.archive, entry.key, fieldState)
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
    const resets = [horizon, this.#state.horizon].map(each => purgedVersionOf(each, key, removal.field))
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
      if (fieldState.kind !== 'sequenced' || (entry.live && fieldStatesOf(entry).includes(fieldState))) continue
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
      if (!kindOf(fieldState).isMute(fieldState)) continue
      if (!fieldStatesOf(adding).some(add => removes(fieldState, add, isLater) && isOpen(add))) continue
      // Skip a removal that is about to be unset, because a rewritten one would escape that
      // (write/ending-writes.ts).
      const purgedVersion = purgedVersionOf(this.#state.horizon, removing.key, fieldState.field)
      if (fieldState.kind !== 'sequenced' || !isEndedBy(fieldState, purgedVersion)) this.#keep(removing, fieldState)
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
        if (state.pending.withFieldStates(key) !== undefined || state.pending.needsFlush()) flush(state)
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
