/**
 * Writes that are queued at once share a batch only where a replica may treat them alike: a batch
 * says once for whom it is, how much must have its writes, how long that may take, and whether they
 * are taken as they are.
 */
import test from 'ava'
import { HybridClock } from '../../../engine/base/hlc.js'
import { limits } from '../../../engine/limits.js'
import { answerReserveMs } from '../../../engine/timing.js'
import { Topology } from '../../../engine/topology/topology.js'
import { type Write, decodeWrites } from '../../../engine/write/write.js'
import type { CacheAccess } from '../../../replication/contexts.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import type { Router } from '../../../replication/membership/router.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { WriteForwarder } from '../../../replication/writes/write-forwarder.js'
import type { WriteBatch, WriteOutcome } from '../../../replication/writes/write-protocol.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'

const TIMEOUT_MS = 800
const subjects = subjectsOf('test')

/** A forwarder whose replicas answer as `outcomeOf` says, one for each placement group. */
function forwarding (
  outcomeOf: (key: string, version: number, batch: WriteBatch) => WriteOutcome | null = () => null
) {
  const time = new VirtualTime(1)
  const ports = time.ports('writer')
  const batches: Array<WriteBatch & { readonly subject: string }> = []
  const context = {
    cache: 'prices',
    limits,
    timing: timingWith({ requestTimeoutMs: 1000 }),
    ports,
    subjects,
    onEvent: () => {},
    messenger: {
      request: async (subject: string, batch: WriteBatch) => {
        batches.push({ ...batch, subject })
        return writesIn(batch).map(({ key, version }) => outcomeOf(key, version, batch))
      }
    }
  }
  const router = {
    topology: new Topology({ shards: 4, groups: 2 }),
    replicas: (group: number) => [`holder-${group}`],
    incarnationOf: () => 1
  }
  const clock = new HybridClock(ports.clock, limits)
  const forwarder = new WriteForwarder(
    context as unknown as CacheAccess,
    router as unknown as Router,
    clock,
    1
  )
  /** The batches that a write was part of. */
  const batchesOf = (key: string) =>
    batches.filter(batch => writesIn(batch).some(write => write.key === key))
  return { time, clock, forwarder, batches, batchesOf }
}
const writesIn = ({ writes, writer }: WriteBatch) =>
  decodeWrites(writes as Uint8Array, writer, limits)

const put = (key: string, version = 1): Write => ({
  key,
  version,
  stamp: version,
  row: rowOf({ n: 1 })
})

test('writes queued at once arrive with their own write concerns each (SPEC R8)', async t => {
  const { time, forwarder, batches, batchesOf } = forwarding()
  const concerns: readonly WriteConcern[] = ['buffered', 'durable', 1, 2, 'majority', 'all', {
    durable: 1
  }, { durable: 2 }, { durable: 'majority' }, { durable: 'all' }]
  const sent = [...concerns.entries(), ...concerns.entries()].map(([i, concern]) =>
    forwarder.submit(0, put(`k${i}`), concern, TIMEOUT_MS)
  )
  await time.wait(Promise.all(sent))
  t.is(batches.length, concerns.length, 'writes that are alike share a batch')
  for (const [i, concern] of concerns.entries()) {
    t.deepEqual(batchesOf(`k${i}`).map(batch => batch.concern), [concern])
  }
})

test('writes queued at once have the time that each was given (SPEC K1)', async t => {
  const { time, forwarder, batchesOf } = forwarding()
  const timesMs = [200, 400, 800]
  await time.wait(
    Promise.all(timesMs.map(timeMs => forwarder.submit(0, put(`k${timeMs}`), 'all', timeMs)))
  )
  for (const timeMs of timesMs) {
    t.deepEqual(
      batchesOf(`k${timeMs}`).map(batch => batch.timeoutMs),
      [timeMs - answerReserveMs(timeMs)]
    )
  }
})

test('writes queued at once go to the replica of each', async t => {
  const { time, forwarder, batchesOf } = forwarding()
  const shards = [0, 1, 2, 3]
  await time.wait(
    Promise.all(shards.map(n => forwarder.submit(n, put(`k${n}`), 'buffered', TIMEOUT_MS)))
  )
  for (const shard of shards) {
    t.deepEqual(
      batchesOf(`k${shard}`).map(({ subject }) => subject),
      [subjects.writes(`holder-${shard % 2}`)]
    )
  }
})

test('a batch has at most as many operations as it may have writes (SPEC B1, B6)', async t => {
  const { time, forwarder, batches } = forwarding()
  const operations = Array.from(
    { length: 100 },
    (_, element) => ({ kind: 'add', field: 'tags', element }) as const
  )
  const sent = Array.from({ length: 30 }, (_, i) => {
    const write = { ...put(`k${i}`), row: NO_ROW, operations, entered: { writer: 1, sequence: i } }
    return forwarder.submit(0, write, 'buffered', TIMEOUT_MS)
  })
  await time.wait(Promise.all(sent))
  t.deepEqual(batches.map(batch => writesIn(batch).length), [10, 10, 10])
})
