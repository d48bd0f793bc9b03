/** The numbers under which batches go to a replica, and what each reports the others. */
import test from 'ava'
import { NO_ROW } from '../../../engine/row/row.js'
import type { CacheAccess } from '../../../replication/contexts.js'
import { ReplicaRequests, encodedBatchOf } from '../../../replication/writes/write-sender.js'
import type { OutgoingWrite } from '../../../replication/writes/outgoing-write.js'
import type { WriteBatch } from '../../../replication/writes/write-protocol.js'

function requests () {
  const sent: WriteBatch[] = []
  const answers: Array<() => void> = []
  const messenger = {
    request: (_: string, batch: WriteBatch) => {
      sent.push(batch)
      return new Promise(resolve => answers.push(() => resolve([null])))
    }
  }
  const context = {
    cache: 'prices',
    messenger,
    subjects: { writes: (id: string) => id },
    ports: { clock: { monotonicMs: () => 0 } }
  }
  const replica = new ReplicaRequests(context as unknown as CacheAccess, 1)
  const write = {
    write: { key: 'k', version: 1, stamp: 1, row: NO_ROW },
    concern: 'buffered',
    restamps: true,
    isSettled: false
  } as unknown as OutgoingWrite
  return {
    sent,
    send: async (incarnation: number) => {
      const done = replica.send({ id: 'a', incarnation }, encodedBatchOf([write], 1), 1000)
      const answer = answers[answers.length - 1] as () => void
      return { done, answer }
    }
  }
}

test('no incarnation is sent a number twice, though another was asked meanwhile', async t => {
  const { sent, send } = requests()
  for (const incarnation of [1, 1, 2, 1, 2]) {
    const { done, answer } = await send(incarnation)
    answer()
    await done
  }
  for (const incarnation of [1, 2]) {
    const numbers = sent.filter(({ to }) => to === incarnation).map(({ number }) => number)
    t.deepEqual(numbers, [...new Set(numbers)].sort((a, b) => a - b))
  }
})

test('a batch tells which ones its writer waits for no more', async t => {
  const { sent, send } = requests()
  const batches = [await send(1), await send(1), await send(1)]
  batches[1]?.answer()
  await batches[1]?.done
  await send(1)
  batches[0]?.answer()
  await batches[0]?.done
  await send(1)
  t.deepEqual(sent.map(({ number, first, ended }) => [number, first, ended]), [[1, 1, []], [2, 1,
    []], [3, 1, []], [4, 1, [2]], [5, 3, []]])
})
