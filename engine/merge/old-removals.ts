/**
 * Removals from sets that meet an add only when they are old (SPEC E21).
 *
 * An add that was sent again may have a copy on each side of a cut. A removal on one side takes
 * back both, where it meets them. But replicas drop a removal at different times: one that had
 * dropped it would keep the other copy for ever, under the same state vector. So the replica at
 * which an add meets an old removal, or the grave of one, writes that removal once more. The
 * removal of a sequenced field stands to a late value in the same way (SPEC E31). So does any other
 * tombstone to an entry from a replica that has purged it, and whose retention of it has ended. And
 * an increment whose identity is in the archive is a copy: that identity is written again.
 *
 *   old   written more than half of tombstoneMinAgeMs ago: the other half is for the add to spread
 *
 *   invariants   a replica writes for an add when it comes, and when it is first taken back. A
 *                removal that is old on arrival therefore gets no answer that gets an answer
 */
import { isEmpty } from '../archive/archive.js'
import { idsOf, rowsOf, type AggregateClaim } from '../fields/aggregate-claims.js'
import { isRemembered } from '../fields/operation-rows.js'
import { groupedBy } from '../base/grouped.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isEndedBy } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { hides, type SequencedClaim } from '../fields/sequenced.js'
import { takesBack } from '../fields/set.js'
import { graveOf, lastDropped, type Floor } from '../garbage/floor.js'
import { isMute, writtenAt } from '../garbage/garbage.js'
import { hasIdentity } from '../garbage/identities.js'
import { purgedRemovalAbove, purgedRemovalOf } from '../garbage/removals.js'
import { tupleOf } from '../record/claim-tuples.js'
import type { Entry } from '../record/entry.js'
import { versionOf } from '../record/reading.js'
import { claimsOf, entriesMeeting, entriesTouchedBy, fieldsClaimed,
  plainEntriesOf } from '../record/record.js'
import { shapeOf } from '../row/shape.js'
import type { ShardState } from '../shard-state.js'
import { logAgain } from '../write/buffered-fields.js'
import { bufferInPieces } from '../write/buffered-operations.js'
import { flush } from '../write/flushing.js'
import type { Write } from '../write/write.js'
import { originalOf } from './late-copies.js'
import { LazyMap, LazySet } from '../lazy-collections.js'

const KINDS: ReadonlyArray<Claim['kind']> = ['add', 'remove', 'sequenced']

type SequencedOrder = Pick<SequencedClaim, 'field' | 'sequence' | 'epoch'>

interface KeptRemoval {
  readonly claim: Claim
  /** Of its entry, where that decides a tie: a value of its number and a later version wins. */
  readonly version: number | undefined
}

/**
 * Call it before a write is taken, whose sequenced claims may be logged although they lose here.
 * @param keepLoser as in Shard.write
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
  flush(state) // the write must not share its entry
}

/** Those of one update, or of one write. */
export class OldRemovals {
  readonly #state: ShardState
  /** A version-time. */
  readonly #before: number
  /** Each removal once, however many copies of its add it meets. */
  readonly #byKey = new LazyMap<string, Map<string, KeptRemoval>>()
  readonly #tombstones = new LazySet<Entry>()

  constructor (state: ShardState) {
    this.#state = state
    this.#before = state.now() - state.tombstoneMinAgeMs / 2 * VERSION_UNITS_PER_MS
  }

  get isEmpty (): boolean {
    return this.#byKey.size === 0
  }

  /** Notes the old removals with a greater number, beside which an operation would be logged. */
  above (key: string, made: SequencedOrder, keepLoser: boolean): void {
    const { field, sequence, epoch } = made
    const { index, floor } = this.#state
    const head = index.get(key)
    for (const entry of entriesTouchedBy(head, shapeOf([field]), false)) {
      for (const claim of entry.stamp < this.#before ? claimsOf(entry) : []) {
        if (claim.kind !== 'sequenced' || claim.field !== field) continue
        if (claim.value !== undefined || claim.sequence <= sequence) continue
        // A claim with a later date lives on behind the removal.
        if (keepLoser || claim.epoch < epoch) this.#keep(entry, claim)
      }
    }
    this.#keepPurged(key, made, floor)
  }

  /** Notes the old tombstones that hide a part of an entry. Call it before that is admitted. */
  hiding (entry: Entry): void {
    const { index, now } = this.#state
    // Only an event or an operation can be older than an old tombstone.
    if ((entry.version === entry.stamp && !entry.hasClaims) || isMute(entry)) return
    const fields = entry.hasClaims ? fieldsClaimed(entry) : entry.shape.names
    for (const other of plainEntriesOf(index.get(entry.key), fields)) {
      if (other.hasClaims || !isMute(other) || writtenAt(other, now()) >= this.#before) continue
      const touches = (field: string): boolean => other.clears || other.shape.has(field)
      const isHidden = entry.hasClaims
        ? claimsOf(entry).some(claim => touches(claim.field) && isEndedBy(claim, other.version))
        : other.isLaterThan(entry) && fields.some(touches)
      if (isHidden) this.#tombstones.add(other)
    }
  }

  /** Call it with an entry of the update that has claims, before the entry is admitted. */
  arrives (entry: Entry): void {
    const hasRemovals = claimsOf(entry).some(({ kind }) => KINDS.includes(kind))
    const others = hasRemovals ? entriesMeeting(this.#state.index, entry) : []
    for (const other of others) {
      this.#note(entry, other, others)
      this.#note(other, entry, [])
    }
    this.meets(entry, this.#state.floor)
  }

  /** Call it with an entry that the replica of this floor has not seen. */
  meets (entry: Entry, floor: Floor): void {
    for (const claim of claimsOf(entry)) {
      if (claim.kind === 'sequenced') this.#keepPurged(entry.key, claim, floor)
      const removal = claim.kind === 'add' && purgedRemovalOf(floor.archive, entry.key, claim)
      if (removal) this.#keep(entry, removal)
      if (claim.kind === 'counter') this.#keepIdentities(entry, claim, floor)
    }
  }

  #keepIdentities ({ key }: Entry, batch: AggregateClaim, { archive }: Floor): void {
    if (batch.identities === 0 || batch.value === undefined || isEmpty(archive)) return
    const { now, incarnation } = this.#state
    // While a call may be retried, no copy of it can have been compacted.
    const isRecent = batch.keepUntil > now()
    const copies = rowsOf(batch).filter(row =>
      !row.isEnded && (isRemembered(row) || (row.identity === 'retry' && !isRecent)) &&
      hasIdentity(archive, key, batch.field, row)
    ).map(row => isRemembered(row) ? row : { ...row, identity: 'id' as const })
    for (const copy of copies) this.#keep({ key }, idsOf(batch.field, incarnation, [copy]))
  }

  /** Notes the purged removal that a claim does not supersede, unless a purged reset ended it. */
  #keepPurged (key: string, claim: SequencedOrder, floor: Floor): void {
    const removal = purgedRemovalAbove(floor.archive, key, claim)
    if (removal === undefined) return
    const resets = [floor, this.#state.floor].map(each => graveOf(each, key, removal.field))
    if (!isEndedBy(removal, Math.max(...resets))) this.#keep({ key }, removal)
  }

  /**
   * Call it with an entry of which a reset has taken claims. A sequenced one may have ended a late
   * value here that lives elsewhere. Unless a reset of its field is the reason, a removal of its
   * number does that everywhere.
   * @param had its claims before
   * @param floor of the peer
   */
  lost (entry: Entry, had: readonly Claim[], floor: Floor): void {
    for (const claim of had) {
      if (claim.kind !== 'sequenced' || (entry.live && claimsOf(entry).includes(claim))) continue
      const removal = { ...claim, value: undefined }
      const isReset = isEndedBy(claim, lastDropped(floor, entry.key, claim.field))
      if (!isReset) this.#keep(entry, removal)
      else this.#byKey.get(entry.key)?.delete(nameOf(removal)) // the merge may have noted it
    }
  }

  /** @param earlier an add that one of these has taken back already does not count */
  #note (removing: Entry, adding: Entry, earlier: readonly Entry[]): void {
    if (removing.stamp >= this.#before || originalOf(removing) === originalOf(adding)) return
    const isOpen = (add: Claim): boolean =>
      !earlier.some(entry =>
        claimsOf(entry).some(claim => removes(claim, add, entry.isLaterThan(adding)))
      )
    const isLater = removing.isLaterThan(adding)
    for (const claim of claimsOf(removing)) {
      if (!kindOf(claim).isMute(claim)) continue
      if (!claimsOf(adding).some(add => removes(claim, add, isLater) && isOpen(add))) continue
      // It is about to be buried, which a copy would escape (write/ending-writes.ts).
      const grave = graveOf(this.#state.floor, removing.key, claim.field)
      if (claim.kind !== 'sequenced' || !isEndedBy(claim, grave)) this.#keep(removing, claim)
    }
  }

  #keep ({ key, version }: { key: string, version?: number }, claim: Claim): void {
    const ofKey = this.#byKey.get(key) ?? new Map<string, KeptRemoval>()
    ofKey.set(nameOf(claim), { claim, version: claim.kind === 'sequenced' ? version : undefined })
    this.#byKey.set(key, ofKey)
  }

  /** Each keeps its date, so it takes back nothing more. */
  writeAgain (): void {
    const state = this.#state
    for (const tombstone of this.#tombstones) if (tombstone.live) logAgain(state, tombstone)
    let hasVersions = false
    for (const [key, kept] of this.#byKey) {
      for (const [given, some] of groupedBy(kept.values(), ({ version }) => version)) {
        if (state.pending.withClaims(key) !== undefined || state.pending.needsFlush()) flush(state)
        hasVersions ||= given !== undefined
        const head = state.index.get(key)
        const stamp = state.now()
        const version = given ?? (head === undefined ? stamp : versionOf(head))
        bufferInPieces(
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

function nameOf (removal: Claim): string {
  return JSON.stringify(tupleOf(removal))
}

/** @param isLater whether the entry of the removal is */
function removes (removal: Claim, add: Claim, isLater: boolean): boolean {
  if (removal.kind === 'sequenced') return add.kind === 'sequenced' && hides(removal, add, isLater)
  return removal.kind === 'remove' && add.kind === 'add' && takesBack(removal, add)
}
