/**
 * Operations in the write buffer: adding to a counter, to a set and the like, as claims about
 * fields (claims.ts).
 *
 * Operations on one record share one entry until that entry is logged, so a hammered counter costs
 * one entry too. The shared entry is the one that has claims and no dot.
 *
 *   invariants   a record has at most one pending entry with claims
 */
import { packed } from '../base/pieces.js'
import type { Claim } from '../fields/kinds.js'
import { addTo } from '../fields/claims.js'
import { crowdOf } from '../record/crowds.js'
import { Entry, type Extra } from '../record/entry.js'
import { NO_ROW } from '../row/row.js'
import { forgottenOf, graveOf, lastDropped, type Floor } from '../garbage/floor.js'
import { isReplay } from '../garbage/identities.js'
import { purgedRemovalOf } from '../garbage/removals.js'
import { isEmpty } from '../archive/archive.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import { isAggregate } from '../fields/aggregate-claims.js'
import { isDocumentClaim } from '../fields/document-claims.js'
import { isRemembered, type OperationRow } from '../fields/operation-rows.js'
import type { Operation } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { claimsFor, fitTogether, isEventOperation, isOutOfRange,
  mergeClaims } from './operations.js'
import { versionOf } from '../record/reading.js'
import { addClaims, claimsOf } from '../record/record.js'
import { flush } from './flushing.js'
import type { ShardState } from '../shard-state.js'
import type { Write } from './write.js'

type DatedKey = Pick<Write, 'key' | 'version' | 'stamp'>

/**
 * @param keepLoser log also what an earlier write beats
 * @returns whether it changed anything
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function bufferOperations (
  state: ShardState,
  asked: Write,
  operations: readonly Operation[],
  keepLoser: boolean
): boolean {
  const { limits, index, incarnation, floor } = state
  const { key, stamp } = asked
  const head = index.get(key)
  // Claims decide by what they say, not by the version of their entry. So the version can be raised
  // to that of the record, which then never goes back because of one writer's clock.
  const version = head === undefined ? asked.version : Math.max(asked.version, versionOf(head))
  const [now, isEvent] = [state.now(), operations.some(isEventOperation)]
  const claims = claimsFor(head, operations, {
    incarnation,
    writer: asked.entered?.writer ?? incarnation,
    sequence: asked.entered?.sequence ?? stamp,
    version: asked.version,
    now,
    limits,
    lastDropped: field => lastDropped(floor, key, field),
    needsConfirming: keepLoser,
    isPurged: (field, row) => isPurged(floor, asked, field, row),
    isOutOfRange: (field, by) => isOutOfRange(head, field, by)
  }).filter(claim =>
    !isEvent || claim.kind !== 'add' || !purgedRemovalOf(floor.archive, key, claim)
  )
  if (claims.length === 0) return false
  const shared = state.pending.withClaims(key)
  if (shared !== undefined && !fitTogether(claimsOf(shared), claims, limits)) {
    flush(state)
    // A removal must find every pending add of the record in one entry. The claims of a document
    // stay valid, and are costly to make.
    if (!claims.every(isDocumentClaim)) return bufferOperations(state, asked, operations, keepLoser)
  }
  const dated = { key, version, stamp }
  if (shared !== undefined && appendToBatch(state, shared, dated, claims)) return true
  return bufferInPieces(state, dated, claims, keepLoser)
}

/**
 * The short way for a hot counter. A new operation meets nothing in its record unless a reset or an
 * expiry ends it, or it is a copy.
 * @returns false where the general rules have to decide (nothing changed)
 */
function appendToBatch (
  { index, hasExpiring }: ShardState,
  shared: Entry,
  { key, version, stamp }: DatedKey,
  claims: readonly Claim[]
): boolean {
  const [claim] = claims
  if (claims.length > 1 || claim === undefined || !isAggregate(claim)) return false
  const head = index.get(key) as Entry
  const { field, epoch, value, nextExpiry, identities, lastHash } = claim
  const crowd = crowdOf(head)
  if (crowd === undefined || shared.next !== null || value === undefined) return false
  if (identities > 0 && crowd.withIdentity(lastHash).length > 0) return false
  if (nextExpiry !== Infinity && (!hasExpiring || nextExpiry <= crowd.expiredUntil(field))) {
    return false
  }
  if (crowd.plain([field]).some(reset => reset.version > epoch)) return false
  if (!crowd.isOnly(field, kindOf(claim))) return false
  const all = [...claimsOf(shared)]
  addTo(all, claim)
  if (all.length > claimsOf(shared).length) return false
  ;(shared.extra as Extra).claims = all
  shared.moveTo(Math.max(shared.version, version), Math.max(shared.stamp, stamp))
  crowd.grew(shared, claim)
  return true
}

/** As ClaimOrigin.isPurged. */
function isPurged (floor: Floor, write: Write, field: string, row: OperationRow): boolean {
  const { key } = write
  if (row.last <= floor.newest) {
    if (row.last < (row.isEvent ? graveOf : lastDropped)(floor, key, field)) return true
    if (
      row.isEvent && write.takesForgotten !== true && row.last <= forgottenOf(floor, key, field)
    ) {
      throw new EventTooOldError(key, field, row.last / VERSION_UNITS_PER_MS)
    }
  }
  return isRemembered(row) && !isEmpty(floor.archive) && isReplay(floor.archive, key, field, row)
}

/**
 * One entry may not hold them all: a removal makes a claim for each writer that added the element,
 * and a large update of a document has many parts. They are logged in their order.
 * @returns whether any of them changed anything
 * @throws as bufferOperations
 */
export function bufferInPieces (
  state: ShardState,
  write: DatedKey,
  claims: readonly Claim[],
  keepLoser: boolean
): boolean {
  if (claims.length === 1) return bufferClaims(state, write, claims, keepLoser)
  const { maxClaimsPerEntry: maxItems, maxSequencedBytes: maxBytes } = state.limits
  const pieces = packed(claims, claim => kindOf(claim).sizeOf(claim), { maxBytes, maxItems })
  const changed = pieces.map(({ items }, i) => {
    if (i > 0) flush(state)
    return bufferClaims(state, write, items, keepLoser)
  })
  return changed.includes(true)
}

/** Buffers claims that fit into one entry, with those of the pending entry if there is one. */
function bufferClaims (
  state: ShardState,
  write: DatedKey,
  claims: readonly Claim[],
  keepLoser: boolean
): boolean {
  const { pending } = state
  const shared = pending.withClaims(write.key)
  const added = entryOf({
    key: write.key,
    version: Math.max(shared?.version ?? 0, write.version),
    stamp: Math.max(shared?.stamp ?? 0, write.stamp)
  }, claims.length > 1 && claims.some(isAggregate) ? mergeClaims([], claims) : claims)
  const made = claimsOf(added)
  if (shared === undefined) {
    pending.add(added)
    state.admit(added)
  } else {
    state.became(added)
    addClaims(state.index, shared, added, mergeClaims, state)
  }
  // A batch that has survived is joined with the pending one.
  const survived =
    made.filter(claim => claimsOf(isAggregate(claim) ? added : shared ?? added).includes(claim))
      .length
  if (keepLoser && survived < made.length) {
    pending.keep(entryOf(write, made.map(claim => ({ ...claim }))))
  }
  return survived > 0
}

function entryOf (write: DatedKey, claims: readonly Claim[]): Entry {
  return new Entry(write.key, write.version, write.stamp, NO_ROW, false, 0, 0, {
    expires: 0,
    late: 0,
    claims
  })
}
