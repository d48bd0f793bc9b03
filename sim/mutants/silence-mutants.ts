/**
 * Planted bugs in readiness and node names: a silent peer counts as absent, a replica answers
 * without being in sync, or the wrong one of two processes keeps their name. Also bugs in rolling
 * restarts: nothing is handed over, or a node reports ready too early.
 */
import { InSyncPeers } from '../../replication/deltas/in-sync-peers.js'
import { StoredConfirmations } from '../../replication/deltas/stored-confirmations.js'
import { HeartbeatReader } from '../../replication/membership/beats/beat-reader.js'
import type { NodeStart } from '../../replication/membership/heartbeat.js'
import { NameGuard } from '../../replication/membership/own-name.js'
import { UndiscoveredPeers } from '../../replication/membership/strangers.js'
import { HeldGroups } from '../../replication/groups/held-groups.js'
import type { Phase } from '../../replication/membership/phase-names.js'
import { CatchUp } from '../../replication/repair/catch-up.js'
import { Replicator } from '../../replication/replicator.js'
import { LocalWrites } from '../../replication/writes/local-writes.js'
import { Readiness } from '../../node/life/readiness.js'
import { patch } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'

export const READINESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'ready-by-silence',
    breaks: 'a node that hears no proven holder takes it that nobody else is there, or was',
    seeds: 60,
    from: 5,
    plant: () =>
      undoAll(
        patch(UndiscoveredPeers.prototype, 'find', () => () => Promise.resolve('nobody')),
        patch(HeldGroups.prototype, 'waits', () => () => false)
      )
  },
  {
    name: 'beat-over-wrong-base',
    breaks: 'a partial heartbeat is laid over the last one that was heard, however old that is',
    seeds: 60,
    from: 14,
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
    plant: () => patch(HeldGroups.prototype, 'waits', () => () => false)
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
        'heardBeat',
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
          'heardBeat',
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
