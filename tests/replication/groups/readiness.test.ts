/** The rules by which a placement group gets in sync, as a table of facts and decisions. */
import test from 'ava'
import { nextStep, type PeerFacts, type RosterFacts, type StaleFacts, type Step,
  type SyncingFacts } from '../../../replication/groups/readiness.js'

const STORE = { id: 'store of x', node: 'x', durable: true }
const IN_SYNC: Step = { action: 'mark-in-sync' }
const START_OVER: Step = { action: 'start-over' }

function peer (id: string, phase: PeerFacts['phase'], facts: Partial<PeerFacts> = {}): PeerFacts {
  return { id, phase, isCurrent: true, hasSentRoster: true, ...facts }
}

function roster (facts: Partial<RosterFacts> = {}): RosterFacts {
  return { absent: [], damaged: [], missingNodes: 0, ...facts }
}

/** By default, b and c hold the group, d does not, none is in sync, and nothing is missing. */
function syncing (facts: Partial<SyncingFacts>): SyncingFacts {
  return {
    phase: 'syncing',
    peers: [peer('b', 'syncing'), peer('c', 'stray'), peer('d', undefined)],
    sources: [],
    isDeferred: false,
    allDiscovered: true,
    roster: roster(),
    ...facts
  }
}

function replica (id: string, facts: { isBusy?: boolean, isOverdue?: boolean } = {}) {
  return { id, isBusy: false, isOverdue: false, ...facts }
}

function outage (facts: Partial<NonNullable<StaleFacts['outage']>> = {}) {
  return { hasInSyncSource: false, hasNewlyAbsentStore: false, ...facts }
}

/** By default, this node was connected throughout, and waits for no more replicas. */
function stale (facts: Partial<StaleFacts>): StaleFacts {
  return {
    phase: 'stale',
    awaited: [],
    hasInSyncPeer: true,
    canHandOver: false,
    hasSkippedResync: false,
    outage: undefined,
    ...facts
  }
}

const withSource = { peers: [peer('b', 'leaving'), peer('c', 'ready')], sources: ['c', 'b'] }
const merged = new Set(['b', 'c'])

const SYNCING: Record<string, [Partial<SyncingFacts>, Step]> = {
  'fetches from an in-sync replica': [withSource, { action: 'fetch', from: ['c', 'b'] }],
  'needs no probe and no absent store if a replica is in sync': [
    { ...withSource, allDiscovered: false, roster: roster({ absent: [STORE] }) },
    { action: 'fetch', from: ['c', 'b'] }
  ],
  'waits while more peers are about to appear': [
    { ...withSource, isDeferred: true },
    { action: 'wait', reason: 'stable-view' }
  ],
  'waits for an in-sync replica that has not seen the others yet': [
    { ...withSource, sources: [] },
    { action: 'wait', reason: 'stable-view' }
  ],
  'does not trust an old heartbeat, even of a peer without the group': [
    { peers: [peer('b', undefined, { isCurrent: false })] },
    { action: 'wait', reason: 'heartbeats' }
  ],
  'probes before it takes the view for complete': [{ allDiscovered: false }, { action: 'probe' }],
  'probes if it sees no peer': [{ peers: [], allDiscovered: false }, { action: 'probe' }],
  'gets the roster of every peer before it waits for a store': [
    {
      peers: [peer('b', 'syncing'), peer('d', undefined, { hasSentRoster: false })],
      roster: roster({ absent: [STORE] })
    },
    { action: 'get-rosters', from: ['d'] }
  ],
  'waits for an absent store': [
    { roster: roster({ absent: [STORE] }) },
    { action: 'wait', reason: 'absent-stores' }
  ],
  'waits if no store can repair damage': [
    { roster: roster({ damaged: ['b'] }) },
    { action: 'wait', reason: 'damage' }
  ],
  'waits for the expected nodes of a new cache': [
    { roster: roster({ missingNodes: 1 }) },
    { action: 'wait', reason: 'more-nodes' }
  ],
  'merges all replicas if none is in sync': [{}, { action: 'merge', from: ['b', 'c'] }],
  'does not defer a merge': [{ isDeferred: true }, { action: 'merge', from: ['b', 'c'] }],
  'does not take a stale replica for one in sync': [
    { peers: [peer('b', 'stale')] },
    { action: 'merge', from: ['b'] }
  ],
  'is in sync once all replicas are merged': [{ merged }, IN_SYNC],
  'gets in sync on a single node': [{ peers: [], merged: new Set() }, IN_SYNC],
  'merges again if a replica was left out': [
    { merged: new Set(['b']) },
    { action: 'merge', from: ['b', 'c'] }
  ],
  'needs no roster from a peer that joined during the merge': [
    { merged, peers: [peer('b', 'syncing'), peer('e', undefined, { hasSentRoster: false })] },
    IN_SYNC
  ],
  'probes again if a peer left during the merge': [
    { merged, allDiscovered: false },
    { action: 'probe' }
  ],
  'waits for damage that was found during the merge': [
    { merged, roster: roster({ damaged: ['b'] }) },
    { action: 'wait', reason: 'damage' }
  ],
  'fetches from a replica that got in sync during the merge': [
    { merged, ...withSource },
    { action: 'fetch', from: ['c', 'b'] }
  ]
}

const overdue = [replica('b', { isOverdue: true }), replica('c')]

const STALE: Record<string, [Partial<StaleFacts>, Step]> = {
  'abandons overdue replicas, and resyncs with the others': [
    { awaited: overdue },
    { action: 'resync', from: ['c'], overdue: ['b'] }
  ],
  'neither asks nor abandons a replica that is being asked': [
    { awaited: [replica('b', { isBusy: true, isOverdue: true })] },
    { action: 'resync', from: [], overdue: [] }
  ],
  'keeps an overdue replica after an outage if no peer is in sync': [
    { awaited: overdue, outage: outage(), hasInSyncPeer: false },
    { action: 'resync', from: ['b', 'c'], overdue: [] }
  ],
  'abandons an overdue replica after an outage if a peer is in sync': [
    { awaited: overdue, outage: outage() },
    { action: 'resync', from: ['c'], overdue: ['b'] }
  ],
  'is not fetched if it is back with its owners': [
    { awaited: overdue, canHandOver: true },
    { action: 'hand-over' }
  ],
  'goes on to the next replica after a resync': [
    { awaited: [replica('c')], ended: 'resynced' },
    { action: 'resync', from: ['c'], overdue: [] }
  ],
  'is in sync after its last resync': [{ ended: 'resynced' }, IN_SYNC],
  'is in sync after a resync that it had skipped at first': [
    { ended: 'resynced', hasSkippedResync: true },
    IN_SYNC
  ],
  'goes on without a replica that leaves again': [{ ended: 'abandoned' }, IN_SYNC],
  'starts over if any replica leaves after an outage': [
    { awaited: [replica('c')], ended: 'abandoned', outage: outage({ hasInSyncSource: true }) },
    START_OVER
  ],
  'starts over if a replica leaves whose resync was skipped': [
    { awaited: [replica('c')], ended: 'abandoned', hasSkippedResync: true },
    START_OVER
  ],
  'is in sync after an outage if one source was in sync': [
    { ended: 'resynced', outage: outage({ hasInSyncSource: true }) },
    IN_SYNC
  ],
  'starts over after an outage if no source was in sync': [
    { ended: 'resynced', outage: outage() },
    START_OVER
  ],
  'starts over after an outage if another store has gone': [
    { ended: 'resynced', outage: outage({ hasInSyncSource: true, hasNewlyAbsentStore: true }) },
    START_OVER
  ],
  'goes on with its own data if the last wait is waived': [
    { ended: 'waived', outage: outage() },
    IN_SYNC
  ],
  'starts over if the last wait is waived, and another store has gone': [
    { ended: 'waived', outage: outage({ hasNewlyAbsentStore: true }) },
    START_OVER
  ],
  'starts over if the last wait is waived, and a resync was skipped': [
    { ended: 'waived', hasSkippedResync: true },
    START_OVER
  ]
}

for (const [rule, [facts, step]] of Object.entries(SYNCING)) {
  test(`a syncing group ${rule} (SPEC R20, R22)`, t => t.deepEqual(nextStep(syncing(facts)), step))
}

for (const [rule, [facts, step]] of Object.entries(STALE)) {
  test(`a stale group ${rule} (SPEC R19)`, t => t.deepEqual(nextStep(stale(facts)), step))
}
