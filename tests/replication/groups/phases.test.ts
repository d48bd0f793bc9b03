/** The table of phases: the ways a group can go, and that no other leads out of a phase. */
import test from 'ava'
import { isLeavingOrStray, isInSync, PHASES, nextState, type GroupEvent,
  type GroupState } from '../../../replication/membership/phases.js'

const EVENTS: readonly GroupEvent[] = ['restored', 'owned', 'disowned', 'synced', 'cut-off',
  'left-behind', 'handed-over']

const follow = (...events: GroupEvent[]): string[] => {
  let state: GroupState = { phase: 'dropped' }
  return events.map(event => (state = nextState(state, event)).phase)
}

test('a group goes from dropped over syncing, ready and leaving back to dropped', t => {
  t.deepEqual(follow('owned', 'synced', 'disowned', 'handed-over'), [
    'syncing',
    'ready',
    'leaving',
    'dropped'
  ])
})

test('a group that the store had is a stray until placement names this node an owner', t => {
  t.deepEqual(follow('restored', 'disowned', 'owned', 'restored', 'disowned', 'handed-over'), [
    'stray',
    'stray',
    'syncing',
    'syncing',
    'stray',
    'dropped'
  ])
})

test('a group that was cut off is out of sync until it is exchanged (SPEC R19)', t => {
  t.deepEqual(follow('owned', 'cut-off', 'synced', 'cut-off', 'cut-off', 'synced'), [
    'syncing',
    'syncing',
    'ready',
    'stale',
    'stale',
    'ready'
  ])
  t.is(follow('owned', 'synced', 'cut-off', 'disowned').at(-1), 'stale')
  t.is(follow('owned', 'synced', 'disowned', 'cut-off').at(-1), 'stale')
})

test('leaving does not change whether a group is in sync', t => {
  t.deepEqual(follow('owned', 'synced', 'disowned', 'owned'), [
    'syncing',
    'ready',
    'leaving',
    'ready'
  ])
  t.deepEqual(follow('owned', 'disowned', 'synced', 'owned'), [
    'syncing',
    'stray',
    'stray',
    'syncing'
  ])
})

test('a group is dropped only after a hand-over', t => {
  for (const phase of ['ready', 'dropped'] as const) {
    t.is(nextState({ phase }, 'handed-over').phase, phase)
  }
  t.is(follow('owned', 'handed-over').at(-1), 'syncing')
  // It is handed over only where other nodes own it (HeldGroups.isHandingOver).
  t.is(follow('owned', 'synced', 'cut-off', 'handed-over').at(-1), 'dropped')
})

test('only ready and leaving replicas are in sync (SPEC R18)', t => {
  t.deepEqual(PHASES.filter(isInSync), ['ready', 'leaving'])
  t.deepEqual(PHASES.filter(isLeavingOrStray), ['leaving', 'stray'])
  t.false(isInSync(undefined))
})

test('an event that changes nothing returns the very state, with what it remembers', t => {
  const state: GroupState = {
    phase: 'syncing',
    sentHeartbeat: new Set(['b']),
    sentRoster: new Set(),
    allDiscovered: true
  }
  for (const event of EVENTS) {
    const now = nextState(state, event)
    if (now.phase === 'syncing') t.is(now, state)
  }
})

test('a group that begins to sync again has heard nobody', t => {
  const syncing = nextState({ phase: 'stray' }, 'owned')
  t.deepEqual(syncing, {
    phase: 'syncing',
    sentHeartbeat: new Set(),
    sentRoster: new Set(),
    allDiscovered: false
  })
})
