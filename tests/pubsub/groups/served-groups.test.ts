/** A coordinator that receives heartbeats late, as after its process stalled. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { MemberHeartbeat } from '../../../pubsub/protocol/membership.js'
import { CoordinatedGroups } from '../../../pubsub/server/coordinator.js'

function served (firstSinceMs = 0) {
  const time = { nowMs: 0, sequence: 0 }
  const clock = { wallMs: () => time.nowMs, monotonicMs: () => time.nowMs }
  const groups = new CoordinatedGroups(new Topology({ shards: 2, groups: 2 }), clock, limits, {
    incarnation: 7,
    firstSinceMs: () => firstSinceMs
  })
  const beat = (
    life: string,
    given: Partial<MemberHeartbeat> & { isShort?: true } = {},
    sentMs = time.nowMs
  ) => {
    const { holds = [], fenced = [], isShort, ...more } = given
    const answer = groups.answer('g', {
      name: life,
      life,
      ageMs: sentMs,
      sentAt: [0, sentMs],
      sequence: ++time.sequence,
      heartbeatMs: 500,
      failureTimeoutMs: 3000,
      awayMs: 0,
      handOverMs: 3000,
      isExclusive: false,
      claimsVersion: 0,
      ...!isShort && { claims: { near: [], holds, fenced } },
      members: 0,
      isLast: false,
      ...more
    })
    return { ...answer, slices: answer.slices ?? holds, isShort: answer.slices === undefined }
  }
  return { time, groups, beat }
}

test('a heartbeat that comes late gives a dead member no seat (SPEC C24)', t => {
  const { time, groups, beat } = served()
  time.nowMs = 10_000
  beat('dead', {}, 1000)
  beat('unknown', { sentAt: null })
  beat('living')
  t.deepEqual(groups.members('g').map(({ name }) => name), ['living'])
})

test('a heartbeat that comes late does not end the later process of a name (SPEC C24)', t => {
  const { time, beat } = served()
  time.nowMs = 2500
  const later = () => beat('later', { name: 'x', ageMs: 1500 }).state
  later()
  t.is(beat('earlier', { name: 'x' }, 500).state, 'replaced')
  t.not(later(), 'replaced')
})

test('a node that coordinates again hands out nothing of its last turn (SPEC C24)', t => {
  const { time, beat } = served()
  beat('m')
  time.nowMs = 600
  const { slices } = beat('m')
  t.is(slices.length, 2)
  time.nowMs = 60_000
  const holds = slices.slice(1)
  t.deepEqual(beat('m', { holds, members: 2 }).slices, holds)
})

test('a heartbeat with a pace that cannot be keeps no seat for good', t => {
  const { time, groups, beat } = served()
  beat('odd', { failureTimeoutMs: Infinity })
  time.nowMs = 86_400_000
  t.deepEqual(groups.members('g'), [])
})

test('nothing is kept under a name that no group can have', t => {
  const { groups } = served()
  const consumerGroup = 'x'.repeat(limits.maxConsumerGroupBytes + 1)
  t.throws(() => groups.beginning(consumerGroup, 1), { code: 'LIMIT_EXCEEDED' })
})

test('a term that leaves no number for the next one stops no group', t => {
  const { time, beat } = served()
  const terms: MemberHeartbeat['holds'] = [[0, Number.MAX_SAFE_INTEGER]]
  beat('m', { holds: terms, fenced: terms })
  time.nowMs = 600
  const { slices } = beat('m')
  t.deepEqual(slices, [[0, 1007], [1, 1007]])
})

test('a node that has long ranked first gives the first member its shards at once', t => {
  const { time, beat } = served()
  time.nowMs = 10_000
  t.like(beat('m'), { state: 'stable', slices: { length: 2 } })
})

test('a node that stands in for a silent one waits for the members of that one (SPEC C24)', t => {
  const { time, beat } = served(Infinity)
  for (time.nowMs = 10_000; time.nowMs < 11_700; time.nowMs += 100) {
    t.deepEqual(beat('new').slices, [])
  }
  const holds: MemberHeartbeat['holds'] = [[0, 7], [1, 7]]
  beat('old', { holds, members: 1 })
  t.deepEqual(beat('new').slices, [], 'the old member has yet to give one up')
})

test('a beginning is kept for 30 s after it was last told, or until forgotten (SPEC C23)', t => {
  const { time, groups } = served()
  const tell = (atMs: number): number => groups.beginning('g', time.nowMs = atMs)
  t.deepEqual([1, 29_900, 30_100, 60_200].map(tell), [1, 1, 1, 60_200])
  groups.beginning('g', null)
  t.is(tell(60_300), 60_300)
})

test('a heartbeat may refer to the claims of an earlier one, if the node has these', t => {
  const { beat } = served(-Infinity)
  const { slices: holds } = beat('m')
  beat('m', { holds })
  t.like(beat('m', { isShort: true }), { state: 'stable', isShort: true })
  t.is(beat('m', { isShort: true, claimsVersion: 1 }).state, 'undated')
  t.is(beat('other', { isShort: true }).state, 'undated')
})
