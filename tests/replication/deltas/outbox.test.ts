/** Batches on their way out, where the connection refuses one of them. */
import test from 'ava'
import { EnvelopeError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { type DeltaMessage, Outbox, type DeltaBatch } from '../../../replication/deltas/outbox.js'
import type { ReplicationEvent } from '../../../replication/events.js'
import type { HeldGroup, Member } from '../../../replication/membership/heartbeat.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'

/**
 * An outbox of two placement groups, over a connection that refuses batches of the first.
 * @param peers the groups that each peer holds
 */
function open (peers: Readonly<Record<string, readonly number[]>> = { b: [0, 1] }) {
  const sent: Array<[string, DeltaBatch]> = []
  const messages: string[] = []
  const subjects = subjectsOf('test')
  const messenger = {
    send (subject: string, _: string, message: DeltaMessage): boolean {
      if (subject === subjects.deltas('prices', 'a', 'tiny')) {
        throw new EnvelopeError('too-large', 'it needs too many parts')
      }
      messages.push(subject)
      for (const [group, batch] of message) sent.push([`${subject}.${group}`, batch])
      return true
    }
  }
  const self = { id: 'a', incarnation: 7, weight: 1 }
  const topology = new Topology({ shards: 2, groups: 2 })
  const events: ReplicationEvent[] = []
  const onEvent = (event: ReplicationEvent) => events.push(event)
  const membership = { members: new Map<string, unknown>() }
  const context = {
    cache: 'prices',
    self,
    topology,
    limits,
    subjects,
    messenger,
    membership,
    onEvent
  }
  const outbox = new Outbox(context as unknown as CacheContext, {
    all: () => Object.keys(peers).map(id => ({ id }) as Member),
    groupAt: (peer, group) => peers[peer?.id ?? '']?.includes(group) ? {} as HeldGroup : undefined
  })
  return { outbox, sent, messages, events, members: membership.members }
}

test('a batch that cannot travel is reported, and others are published (SPEC R2, B4)', t => {
  const { outbox, sent, events } = open({ tiny: [0], b: [1] })
  outbox.addDelta(0, Uint8Array.of(1))
  outbox.addDelta(1, Uint8Array.of(2))
  outbox.publish()
  t.is(outbox.sequence(0), 1, 'its number is given out: receivers see a gap')
  t.like(events[0], { type: 'handler-failed', error: { code: 'ENVELOPE_REFUSED' } })
  t.deepEqual(sent.map(([, batch]) => batch.deltas), [[[1, Uint8Array.of(2)]]])
  t.true(outbox.isEmpty)
  outbox.publish()
  t.is(outbox.sequence(0), 1, 'and it is not published again')
})

test('a lone node keeps no batch, and one with a member keeps them (SPEC R2)', t => {
  const { outbox, members } = open({})
  for (const byte of [1, 2]) {
    outbox.addDelta(1, Uint8Array.of(byte))
    outbox.publish()
    members.set('b', {})
  }
  t.is(outbox.batchesFrom(1, 1), null)
  t.like(outbox.batchesFrom(1, 2), [{ sequence: 2 }])
  members.clear()
  for (let i = 0; i < limits.maxResendBatches; i++) {
    outbox.addDelta(1, Uint8Array.of(3))
    outbox.publish()
  }
  t.is(outbox.kept.batches, 0, 'those of before grow old as ever')
})

test('cursors travel in batches that a receiver joins in one turn (SPEC B6)', t => {
  const { outbox, sent } = open()
  for (let i = 0; i < 1200; i++) outbox.addCursor(1, `g${i}`, Uint8Array.of(1))
  outbox.publish()
  t.deepEqual(sent.map(([, { cursors }]) => cursors.length), [512, 512, 176])
})

test('a writer whose write changed nothing is confirmed all the same (SPEC K1)', t => {
  const { outbox, sent } = open()
  outbox.publish([{ group: 1, isDue: false }])
  t.deepEqual(sent, [], 'the next batch will do')
  const published = outbox.publish([{ group: 1, isDue: true }])
  t.like(sent[0]?.[1], { sequence: 1, ack: true, deltas: [], cursors: [] })
  t.deepEqual([...published], [[1, 1]])
  t.true(outbox.isEmpty)
})

test('the batches of one flush share a message to each peer, as far as it has capacity', t => {
  const { outbox, sent, messages } = open({ b: [0, 1], c: [1] })
  for (const shard of [0, 1]) outbox.addDelta(shard, Uint8Array.of(1))
  outbox.publish()
  t.deepEqual([messages, sent.length], [['mp.test.prices.d.a.b', 'mp.test.prices.d.a.c'], 3])
  for (const shard of [0, 1]) outbox.addDelta(shard, new Uint8Array(limits.maxPartBytes * 0.6 | 0))
  outbox.publish()
  t.is(messages.filter(subject => subject.endsWith('.b')).length, 3)
})
