/**
 * Planted bugs of proof and of names: silence counts as absence, whoever is asked answers, and of
 * two processes of one name the wrong one stays. And those of restarts in turn: nothing is handed
 * over, or ready says nothing.
 */
import { InSyncPeers } from '../../replication/deltas/in-sync-peers.js'
import { StoredConfirmations } from '../../replication/deltas/stored-confirmations.js'
import { BeatReader } from '../../replication/membership/beats/beat-reader.js'
import type { NodeStart } from '../../replication/membership/heartbeat.js'
import { OwnName } from '../../replication/membership/own-name.js'
import { Strangers } from '../../replication/membership/strangers.js'
import { HeldGroups } from '../../replication/groups/held-groups.js'
import type { Phase } from '../../replication/membership/phase-names.js'
import { CatchUp } from '../../replication/repair/catch-up.js'
import { Replicator } from '../../replication/replicator.js'
import { LocalWrites } from '../../replication/writes/local-writes.js'
import { Readiness } from '../../node/life/readiness.js'
import { patch } from '../patch.js'
import { all, type Mutant } from './mutant.js'

export const SILENCE_MUTANTS: readonly Mutant[] = [
  {
    name: 'ready-by-silence',
    breaks: 'a node that hears no proven holder takes it that nobody else is there, or was',
    seeds: 60,
    from: 5,
    plant: () =>
      all(
        patch(Strangers.prototype, 'find', () => () => Promise.resolve('nobody')),
        patch(HeldGroups.prototype, 'waits', () => () => false)
      )
  },
  {
    name: 'beat-over-wrong-base',
    breaks: 'a partial heartbeat is laid over the last one that was heard, however old that is',
    seeds: 60,
    from: 14,
    plant: () =>
      all(
        patch(BeatReader.prototype, 'fits', () => () => true),
        patch(BeatReader.prototype, 'forget', () => () => {})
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
      return all(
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
                return original.apply(this, write) // looks at the phase before it first waits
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
        OwnName.prototype,
        'heardBeat',
        original =>
          function (this: OwnName, other: NodeStart): void {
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
      all(
        patch(
          OwnName.prototype,
          'begins',
          original =>
            function (this: OwnName, beganMs: number): void {
              original.call(this, -beganMs)
            }
        ),
        patch(
          OwnName.prototype,
          'heardBeat',
          original =>
            function (this: OwnName, other: NodeStart): void {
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
