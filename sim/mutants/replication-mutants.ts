/**
 * Planted bugs of replication: deltas count as arrived, confirmed or repaired that are not, and
 * placement groups are given up too early.
 */
import { limits } from '../../engine/limits.js'
import { digestOf } from '../../engine/base/state-vector.js'
import type { MergeResult } from '../../engine/shard.js'
import { Acks } from '../../replication/deltas/acks.js'
import { Coverage } from '../../replication/peers/coverage.js'
import { DigestWatch } from '../../replication/repair/digest-watch.js'
import { Inbox } from '../../replication/deltas/inbox.js'
import { ClusterTime } from '../../replication/membership/cluster-time.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import { Messenger } from '../../replication/messages/messenger.js'
import type { RequestKind } from '../../replication/messages/pending-requests.js'
import type { DeltaBatch } from '../../replication/deltas/outbox.js'
import { WriteServer } from '../../replication/writes/write-server.js'
import { WriteBatch } from '../../replication/writes/write-protocol.js'
import { decodeWrites, encodeWrites } from '../../engine/write/write-bytes.js'
import type { Write } from '../../engine/write/write.js'
import * as v from '../../engine/checks/schema.js'
import { ShardSet } from '../../storage/shard-set.js'
import { patch, type Undo } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'

const EMPTY_DIGEST = digestOf(new Map())
/** One second, in units of versions. */
const RESTAMP_BY = 1_000_000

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
        ShardSet.prototype as unknown as { loggedDigest: (shard: number) => string },
        'loggedDigest',
        original =>
          function (this: ShardSet, shard: number): string {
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
    breaks: 'a holder dates every write without event time anew, above all that it took before',
    seeds: 40,
    from: 22,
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
