/**
 * Compares the heartbeats of a peer with what this node has. A batch that got lost is asked for
 * again, a difference that stands still is repaired, and a confirmation that got lost is made up
 * for.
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
import type { NamedShards } from '../peers/named-shards.js'
import type { Repairs } from './repairs.js'

export interface BeatComparisonParts {
  readonly shards: Pick<ShardSet, 'loggedRoot' | 'cursorRoot' | 'cursors'>
  readonly peers: Pick<CachePeers, 'cacheOf'>
  readonly held: Pick<HeldGroups, 'has'>
  readonly inbox: Pick<Inbox, 'heard'>
  readonly outbox: Pick<Outbox, 'sequence'>
  readonly acks: Pick<Acks, 'confirm' | 'waiting' | 'review'>
  readonly digests: Pick<DigestWatch, 'differs'>
  readonly named: Pick<NamedShards, 'of'>
  readonly repairs: Pick<Repairs, 'missing' | 'differing' | 'heard' | 'isMoving' | 'isNeedless'>
  readonly flushes: Pick<FlushSchedule, 'soon'>
}

export class BeatComparison {
  readonly #parts: BeatComparisonParts

  constructor (parts: BeatComparisonParts) {
    this.#parts = parts
  }

  /** Takes a heartbeat of a peer that runs this cache. */
  heard (member: Member): void {
    const { inbox, repairs, acks, flushes } = this.#parts
    for (const group of inbox.heard(member)) repairs.missing(member.id, group)
    this.#compare(member)
    repairs.heard(member.id)
    acks.review() // the peer may have given a group up
    if (acks.waiting > 0) flushes.soon() // confirmations are asked for again that got lost
  }

  /** Compares the digests in a heartbeat with those of the groups held here. */
  #compare (member: Member): void {
    const { shards, peers, held, outbox, acks, digests, named, repairs } = this.#parts
    const { held: theirHeld = [], isStored = false } = peers.cacheOf(member) ?? {}
    for (const [group, theirs] of theirHeld) {
      if (!held.has(group)) continue
      const root = shards.loggedRoot(group)
      // The peer has all that is here. Its confirmation may have been lost on the way, and is sent
      // only once. One that is about to end has to say so itself: it may have given its name up.
      if (isStored && theirs.root === root && member.weight > 0) {
        acks.confirm(member.id, group, outbox.sequence(group))
      }
      const differs = !repairs.isMoving(group) && !repairs.isNeedless(group) &&
        shards.cursors.isRead(group) &&
        digests.differs(member.id, group, theirs, root, shards.cursorRoot(group))
      const isNamed = named.of(member.id, group).length > 0
      if (differs || isNamed) repairs.differing(member.id, group, isNamed)
    }
  }
}
