/**
 * Compares the heartbeats of a peer with the local state. This requests lost batches again, repairs
 * differences that persist, and makes up for lost confirmations.
 */
import type { ShardSet } from '../../storage/shard-set.js'
import type { Acks } from '../deltas/acks.js'
import type { FlushSchedule } from '../deltas/flush-schedule.js'
import type { Inbox } from '../deltas/inbox.js'
import type { Outbox } from '../deltas/outbox.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Member } from '../membership/heartbeat.js'
import type { DigestWatch } from './digest-watch.js'
import type { OfferedShards } from '../peers/named-shards.js'
import type { RepairScheduler } from './repairs.js'

export interface HeartbeatComparisonParts {
  readonly shards: Pick<ShardSet, 'loggedRoot' | 'cursorRoot' | 'cursors'>
  readonly peers: Pick<CachePeers, 'cacheOf'>
  readonly held: Pick<HeldGroups, 'has'>
  readonly inbox: Pick<Inbox, 'heard'>
  readonly outbox: Pick<Outbox, 'sequence'>
  readonly acks: Pick<Acks, 'confirm' | 'waiting' | 'review'>
  readonly digests: Pick<DigestWatch, 'differs'>
  readonly named: Pick<OfferedShards, 'of'>
  readonly repairs: Pick<RepairScheduler, 'missing' | 'differing' | 'heard' | 'isMoving' | 'skipsRepair'>
  readonly flushes: Pick<FlushSchedule, 'soon'>
}

export class HeartbeatComparison {
  readonly #parts: HeartbeatComparisonParts

  constructor (parts: HeartbeatComparisonParts) {
    this.#parts = parts
  }

  /** Handles a heartbeat of a peer that runs this cache. */
  heard (member: Member): void {
    const { inbox, repairs, acks, flushes } = this.#parts
    for (const group of inbox.heard(member)) repairs.missing(member.id, group)
    this.#compare(member)
    repairs.heard(member.id)
    acks.review() // the peer may have dropped a group
    if (acks.waiting > 0) flushes.soon() // the flush requests lost confirmations again
  }

  /** Compares the digests in a heartbeat with those of the groups held here. */
  #compare (member: Member): void {
    const { shards, peers, held, outbox, acks, digests, named, repairs } = this.#parts
    const { held: theirHeld = [], isStored = false } = peers.cacheOf(member) ?? {}
    for (const [group, theirs] of theirHeld) {
      if (!held.has(group)) continue
      const root = shards.loggedRoot(group)
      // The peer has stored all that is here, so count this as a confirmation: the real one is sent
      // only once and may have been lost. A draining peer must confirm explicitly, because it may
      // have lost its name to another process.
      if (isStored && theirs.root === root && member.weight > 0) {
        acks.confirm(member.id, group, outbox.sequence(group))
      }
      const differs = !repairs.isMoving(group) && !repairs.skipsRepair(group) &&
        shards.cursors.isRead(group) &&
        digests.differs(member.id, group, theirs, root, shards.cursorRoot(group))
      const isNamed = named.of(member.id, group).length > 0
      if (differs || isNamed) repairs.differing(member.id, group, isNamed)
    }
  }
}
