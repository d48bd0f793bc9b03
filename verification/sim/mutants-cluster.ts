/**
 * Planted bugs in the protocols between processes: replication, repair, readiness, regions and
 * consumers. For example, deltas wrongly count as received, confirmed or repaired, or placement
 * groups are dropped too early.
 */
import { GroupSketch, SUMS_PER_SYMBOL, type Symbols } from '../../engine/base/rateless-sketch.js'
import { digestOf, join } from '../../engine/base/state-vector.js'
import * as v from '../../engine/checks/schema.js'
import { decodeCursor, encodeCursor, type Cursor } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import type { MergeResult } from '../../engine/shard.js'
import { decodeWrites, encodeWrites, type Write } from '../../engine/write/write.js'
import { Readiness } from '../../node/lifecycle/local-node.js'
import { LostHints } from '../../pubsub/consumer/change-watch.js'
import { Wake } from '../../pubsub/pacing.js'
import { requestSchema, type PollPage } from '../../pubsub/protocol/requests.js'
import { RequestServer } from '../../pubsub/server/request-server.js'
import { Acks, InSyncPeers, StoredConfirmations } from '../../replication/deltas/acks.js'
import { Inbox } from '../../replication/deltas/inbox.js'
import type { DeltaBatch } from '../../replication/deltas/outbox.js'
import { HeldGroups } from '../../replication/groups/held-groups.js'
import { ClusterTime } from '../../replication/membership/cluster-time.js'
import { HeartbeatReader, type Member,
  type NodeStart } from '../../replication/membership/heartbeat.js'
import { NameGuard } from '../../replication/membership/membership.js'
import type { Phase } from '../../replication/membership/phases.js'
import { UndiscoveredPeers } from '../../replication/membership/presence-probe.js'
import { Coverage } from '../../replication/peers/peer-client.js'
import { RegionBacklog } from '../../replication/regions/region-backlog.js'
import { RegionDiffApplier } from '../../replication/regions/region-forwarder.js'
import { ForwarderElection } from '../../replication/regions/region-server.js'
import { CatchUp, DigestWatch } from '../../replication/repair/repair-scheduler.js'
import { SketchRoundTrips } from '../../replication/repair/sketch-round.js'
import { Replicator } from '../../replication/replicator.js'
import { Messenger, type RequestKind } from '../../replication/transport/messenger.js'
import { LocalWrites } from '../../replication/writes/local-writes.js'
import { WriteBatch } from '../../replication/writes/write-protocol.js'
import { WriteServer } from '../../replication/writes/write-server.js'
import { CommittedCursors } from '../../storage/committed-cursors.js'
import { ShardSet } from '../../storage/shard-set.js'
import { ShardTable } from '../../storage/shard-table.js'
import { patch, undoAll, type Mutant, type Undo } from './patch.js'
import { FIRST_REGION_SEED } from './plan-swarm.js'

const EMPTY_DIGEST = digestOf(new Map())
/** One second, in units of versions. */
const RESTAMP_BY = 1_000_000

function ignoreRoster (): Undo {
  const nothingMissing = { absent: [], damaged: [], missingNodes: 0 }
  return patch(HeldGroups.prototype, 'rosterFacts', () => () => nothingMissing)
}

export const REPLICATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'gap-ignored',
    breaks: 'a missing batch is passed over, and digests are not compared',
    seeds: 20,
    plant: () =>
      undoAll(
        passOverGaps(),
        patch(
          Inbox.prototype,
          'heard',
          original =>
            function (this: Inbox, member: Member): number[] {
              for (const { held } of Object.values(member.caches)) {
                for (const [group, { sequence }] of held) {
                  this.caughtUp(member.id, member.incarnation, group, sequence)
                }
              }
              return original.call(this, member)
            }
        ),
        patch(DigestWatch.prototype, 'differs', () => () => false)
      )
  },
  {
    name: 'confirmed-unmerged',
    breaks:
      'a batch behind a gap is confirmed to its sender, though some of it could not be merged',
    seeds: 40,
    plant: passOverGaps
  },
  {
    name: 'confirmation-counted-twice',
    breaks: 'one replica counts as two for a write concern',
    seeds: 40,
    plant: () =>
      patch(
        Acks.prototype,
        'confirm',
        original =>
          function (this: Acks, node, group, sequence): void {
            original.call(this, node, group, sequence)
            original.call(this, `${node} again`, group, sequence)
          }
      )
  },
  {
    name: 'digest-skips-shard',
    breaks: 'the digest of a placement group does not depend on its first shard',
    seeds: 40,
    from: 12,
    plant: () =>
      patch(
        ShardTable.prototype,
        'loggedDigest',
        original =>
          function (this: ShardTable, shard: number): string {
            return shard === 0 ? EMPTY_DIGEST : original.call(this, shard)
          }
      )
  },
  {
    name: 'delta-of-another-shard',
    breaks: 'now and then a delta is merged into the neighbour of its shard',
    seeds: 20,
    plant: () => {
      let count = 0
      return patch(
        ShardSet.prototype,
        'merge',
        original =>
          function (this: ShardSet, shard: number, update: Uint8Array): MergeResult {
            const siblings = this.topology.shardsOf(this.topology.groupOf(shard))
            const astray = ++count % 50 === 0
              ? siblings[(siblings.indexOf(shard) + 1) % siblings.length] ?? shard
              : shard
            if (astray !== shard) original.call(this, astray, update)
            return original.call(this, shard, update)
          }
      )
    }
  },
  {
    name: 'proof-skipped',
    breaks: 'a placement group is given up without proof that its owners have all of it',
    seeds: 40,
    from: 4031,
    plant: () => patch(Coverage.prototype, 'lacking', () => async () => [])
  },
  {
    name: 'retry-restamps',
    breaks: 'a write that is sent again gets a new version',
    seeds: 40,
    from: 7,
    plant: () => {
      const sent = new Set<string>()
      return patch(
        Messenger.prototype,
        'request',
        original =>
          function (
            this: Messenger,
            subject: string,
            value: unknown,
            timeoutMs: number,
            kind: RequestKind
          ): Promise<unknown> {
            const changed = withWrites(value, write => {
              const { key, version, stamp } = write
              const id = `${key} ${version} ${stamp}`
              const by = sent.has(id) ? RESTAMP_BY : 0
              sent.add(id)
              return { ...write, version: version + by, stamp: stamp + by }
            })
            return original.call(this, subject, changed, timeoutMs, kind)
          }
      )
    }
  },
  {
    name: 'holder-stamps',
    breaks: 'a replica restamps every write without an event time, above all that it took before',
    seeds: 40,
    from: 22_508,
    plant: () => {
      const last = new WeakMap<WriteServer, number>()
      return patch(
        WriteServer.prototype,
        'take',
        original =>
          function (
            this: WriteServer,
            value: unknown
          ): ReturnType<WriteServer['take']> {
            const changed = withWrites(value, write => {
              if (write.version !== write.stamp) return write
              const restamped = Math.max(write.version, (last.get(this) ?? 0) + 1)
              last.set(this, restamped)
              return { ...write, version: restamped, stamp: restamped }
            })
            return original.call(this, changed)
          }
      )
    }
  },
  {
    name: 'own-clock-decides',
    breaks: 'a node goes by its own clock alone, whatever the others show',
    seeds: 40,
    from: 19,
    plant: () => patch(ClusterTime.prototype, 'heard', () => () => {})
  }
]

/** A batch that arrives counts as if every batch before it had arrived too. */
function passOverGaps (): Undo {
  return patch(
    Inbox.prototype,
    'merge',
    original =>
      function (this: Inbox, node: string, group: number, batch: DeltaBatch): void {
        void original.call(this, node, group, batch)
        this.caughtUp(node, batch.incarnation, group, batch.sequence)
      }
  )
}

/** Changes each write of a write batch. Any other value is returned unchanged. */
function withWrites (value: unknown, change: (write: Write) => Write): unknown {
  const parsed = v.safeParse(WriteBatch, value)
  if (!parsed.success) return value
  const { writer, writes } = parsed.output
  if (writes === undefined) return value
  const changed = (decodeWrites(writes, writer, limits) as Write[]).map(change)
  return { ...parsed.output, writes: encodeWrites(changed, writer) }
}

/* Planted bugs in anti-entropy: a shard that differs is taken to be equal. */

export const REPAIR_MUTANTS: readonly Mutant[] = [
  {
    name: 'sketch-of-a-stale-digest',
    breaks: 'a sketch keeps the first digest of a shard',
    seeds: 20,
    from: 3327,
    plant: () => patch(GroupSketch.prototype, 'mark', () => () => {})
  },
  {
    name: 'symbol-lost',
    breaks: 'symbol 0 is lost from every sum of sketches',
    seeds: 20,
    plant: () =>
      patch(
        GroupSketch.prototype,
        'addTo',
        original =>
          function (this: GroupSketch, symbols: Symbols): void {
            original.call(this, symbols)
            symbols.fill(0, 0, SUMS_PER_SYMBOL)
          }
      )
  },
  {
    name: 'piece-taken-for-the-whole',
    breaks: 'the diffs of one answer pass for those of all shards that differ',
    seeds: 40,
    plant: () =>
      patch(
        SketchRoundTrips.prototype,
        'diffs',
        original =>
          async function (this: SketchRoundTrips, peer, asked) {
            const half = asked.slice(0, Math.ceil(asked.length / 2))
            return { ...await original.call(this, peer, half), rest: [] }
          }
      )
  }
]

/*
 * Planted bugs in readiness and node names: a silent peer counts as absent, a replica answers
 * without being in sync, or the wrong one of two processes keeps their name. Also bugs in rolling
 * restarts: nothing is handed over, or a node reports ready too early.
 */

export const READINESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'ready-by-silence',
    breaks: 'a node that hears no proven holder takes it that nobody else is there, or was',
    seeds: 60,
    from: 5,
    plant: () =>
      undoAll(
        patch(UndiscoveredPeers.prototype, 'find', () => () => Promise.resolve('nobody')),
        ignoreRoster()
      )
  },
  {
    name: 'beat-over-wrong-base',
    breaks: 'a partial heartbeat is laid over the last one that was heard, however old that is',
    seeds: 60,
    from: 4296,
    plant: () =>
      undoAll(
        patch(HeartbeatReader.prototype, 'fits', () => () => true),
        patch(HeartbeatReader.prototype, 'forget', () => () => {})
      )
  },
  {
    name: 'ready-as-fetched',
    breaks: 'a node is ready without what was published while it fetched',
    seeds: 60,
    from: 24,
    plant: () => patch(CatchUp.prototype, 'whole', () => groups => Promise.resolve(new Set(groups)))
  },
  {
    name: 'roster-ignored',
    breaks: 'a placement group begins anew without the stores that had it',
    seeds: 60,
    from: 59,
    plant: ignoreRoster
  },
  {
    name: 'phase-unchecked-at-server',
    breaks: 'an operation is taken wherever it arrives, in any phase of its placement group',
    seeds: 60,
    from: 20,
    plant: () => {
      let taking = false
      return undoAll(
        patch(
          HeldGroups.prototype,
          'phase',
          original =>
            function (this: HeldGroups, group: number): Phase | undefined {
              const phase = original.call(this, group)
              return taking && phase !== undefined ? 'ready' : phase
            }
        ),
        patch(
          LocalWrites.prototype,
          'take',
          original =>
            function (this: LocalWrites, ...write: Parameters<typeof original>): Promise<void> {
              taking = true
              try {
                return original.apply(this, write) // reads the phase before its first await
              } finally {
                taking = false
              }
            }
        )
      )
    }
  },
  {
    name: 'nobody-gives-way',
    breaks: 'a process that hears a later one under its name goes on',
    seeds: 60,
    from: 6,
    plant: () =>
      patch(
        NameGuard.prototype,
        'onHeartbeat',
        original =>
          function (this: NameGuard, other: NodeStart): void {
            original.call(this, { ...other, beganMs: -Infinity })
          }
      )
  },
  {
    name: 'older-keeps-name',
    breaks: 'of two processes of one name the one that began earlier stays',
    seeds: 60,
    from: 32,
    plant: () =>
      undoAll(
        patch(
          NameGuard.prototype,
          'begins',
          original =>
            function (this: NameGuard, beganMs: number): void {
              original.call(this, -beganMs)
            }
        ),
        patch(
          NameGuard.prototype,
          'onHeartbeat',
          original =>
            function (this: NameGuard, other: NodeStart): void {
              original.call(this, { ...other, beganMs: -(other.beganMs ?? 0) })
            }
        )
      )
  },
  {
    name: 'memory-counts-as-store',
    breaks: 'a write that asks for two stores is done once a second replica has it in memory',
    seeds: 60,
    plant: () =>
      patch(
        StoredConfirmations.prototype,
        'stored',
        () => () => Promise.resolve()
      )
  },
  {
    name: 'in-sync-peers-ignored',
    breaks: 'a write with the default concern waits for no other replica',
    seeds: 40,
    plant: () => patch(InSyncPeers.prototype, 'of', () => () => [])
  },
  {
    name: 'drain-skipped',
    breaks: 'a node that is closed does not hand its placement groups over first',
    seeds: 60,
    from: 15,
    plant: () => patch(Replicator.prototype, 'drain', () => () => Promise.resolve([]))
  },
  {
    name: 'ready-too-early',
    breaks: 'a node says that it is ready while it is still fetching its placement groups',
    seeds: 60,
    from: 4,
    plant: () => patch(Readiness.prototype, 'when', () => () => Promise.resolve())
  }
]

/*
 * Planted bugs in replication between regions. Only seeds from FIRST_REGION_SEED on have regions.
 */

export const REGION_MUTANTS: readonly Mutant[] = [
  {
    name: 'two-forwarders',
    breaks: 'each ready holder forwards its placement groups, so records cross a link twice',
    seeds: 3,
    from: FIRST_REGION_SEED,
    plant: () =>
      patch(
        ForwarderElection.prototype,
        'forwards',
        () =>
          function (this: ForwarderElection, group) {
            return this.parts.held.phase(group) === 'ready'
          }
      )
  },
  {
    name: 'missed-offers-are-forgotten',
    breaks: 'a forwarder goes on with the next offer after a cut, and asks for none that it missed',
    seeds: 20,
    from: FIRST_REGION_SEED,
    plant: () => patch(RegionBacklog.prototype, 'isBehind', () => ({ cursor }) => cursor === null)
  },
  {
    name: 'region-reset-is-merged',
    breaks: 'a region below the floor merges the whole shard, and keeps what was deleted',
    seeds: 20,
    from: FIRST_REGION_SEED,
    plant: () =>
      patch(
        RegionDiffApplier.prototype,
        'take',
        take =>
          function (this: RegionDiffApplier, arrival) {
            const { diff } = arrival
            take.call(this, { ...arrival, diff: diff && { ...diff, floor: null } })
          }
      )
  }
]

/*
 * Planted bugs in consumers and their cursors: changes are skipped, repeated in an older version,
 * or never noticed.
 */

const Request = requestSchema(limits)

export const CONSUMER_MUTANTS: readonly Mutant[] = [
  {
    name: 'cursor-skips',
    breaks: 'a page that ends early moves the cursor one entry too far',
    seeds: 20,
    from: 3327,
    plant: () =>
      patch(
        RequestServer.prototype,
        'answer',
        original =>
          function (this: RequestServer, value, isLocal): ReturnType<RequestServer['answer']> {
            const reply = original.call(this, value, isLocal)
            const parsed = v.safeParse(Request, value)
            if (!parsed.success || parsed.output.op !== 'poll') return reply
            const skip = (pages: unknown): PollPage[] => (pages as PollPage[]).map(skipOne)
            return reply instanceof Promise ? reply.then(skip) : skip(reply)
          }
      )
  },
  {
    name: 'witness-ignored',
    breaks: 'a replica that is behind what a consumer saw answers it all the same',
    seeds: 40,
    from: 23,
    plant: () =>
      patch(
        RequestServer.prototype,
        'answer',
        original =>
          function (this: RequestServer, value: unknown): ReturnType<RequestServer['answer']> {
            const parsed = v.safeParse(Request, value)
            if (!parsed.success || parsed.output.op !== 'poll') return original.call(this, value)
            const shards = parsed.output.shards.map(([shard, cursor]) => [shard, cursor === null
              ? null
              : encodeCursor({ ...decodeCursor(cursor, shard, limits), readDependency: new Map() })]
            )
            return original.call(this, { ...parsed.output, shards })
          }
      )
  },
  {
    name: 'cursor-overwritten',
    breaks: 'a committed cursor replaces the one before instead of being joined with it',
    seeds: 20,
    from: 6,
    plant: () =>
      beforeEachJoin((committed, consumerGroup, cursor) => {
        if (committed.get(cursor.shard, consumerGroup) === undefined) return cursor
        const others = committed.of([cursor.shard]).filter(([, group]) => group !== consumerGroup)
        committed.drop(cursor.shard)
        for (const [shard, group, bytes] of others) committed.restore(shard, group, bytes)
        return cursor
      })
  },
  {
    name: 'cursors-joined-by-clocks',
    breaks: 'of two committed cursors that went different ways everything counts as seen, also ' +
      'records that the group was only shown in pieces',
    seeds: 40,
    from: 2883,
    plant: () =>
      beforeEachJoin((committed, consumerGroup, cursor) => {
        const bytes = committed.get(cursor.shard, consumerGroup)
        const before = bytes === undefined ? cursor : decodeCursor(bytes, cursor.shard, limits)
        return before.generation !== cursor.generation
          ? cursor
          : {
            ...cursor,
            seen: join(before.seen, cursor.seen),
            readDependency: join(before.readDependency, cursor.readDependency)
          }
      })
  },
  {
    name: 'lost-hints-unnoticed',
    breaks:
      'a consumer never compares digests with what it read, so a lost hint is never made up for',
    seeds: 10,
    plant: () => patch(LostHints.prototype, 'check', () => async () => {})
  },
  {
    name: 'asks-without-pause',
    breaks: 'a consumer that no replica can answer asks again at once',
    seeds: 20,
    from: 5,
    plant: () =>
      patch(Wake.prototype, 'sleep', original =>
        function (this: Wake): Promise<void> {
          return original.call(this, 0.05)
        })
  }
]

/** If more pages follow, moves the cursor past the next entry of each incarnation. */
function skipOne (page: PollPage): PollPage {
  if (!page.more || page.cursor === null) return page
  const cursor = decodeCursor(page.cursor, page.shard, limits)
  const seen = new Map(
    [...cursor.readDependency].map((
      [incarnation, end]
    ) => [incarnation, Math.min(end, (cursor.seen.get(incarnation) ?? 0) + 1)])
  )
  return { ...page, cursor: encodeCursor({ ...cursor, seen }) }
}

/** Changes each cursor before it is joined, whether a consumer commits it or a peer sends it. */
function beforeEachJoin (
  change: (committed: CommittedCursors, consumerGroup: string, cursor: Cursor) => Cursor
): Undo {
  return undoAll(
    patch(
      CommittedCursors.prototype,
      'commit',
      original =>
        function (
          this: CommittedCursors,
          consumerGroup: string,
          cursor: Cursor
        ): Uint8Array | null {
          return original.call(this, consumerGroup, change(this, consumerGroup, cursor))
        }
    ),
    patch(CommittedCursors.prototype, 'merge', original =>
      function (
        this: CommittedCursors,
        shard: number,
        consumerGroup: string,
        bytes: Uint8Array
      ): void {
        const changed = change(this, consumerGroup, decodeCursor(bytes, shard, limits))
        original.call(this, shard, consumerGroup, encodeCursor(changed))
      })
  )
}
