/** One flush, also where it has to give way before all is logged. */
import test from 'ava'
import { logAndPublish, type LogAndPublishParts } from '../../../replication/deltas/flush.js'

// Under load there is always more to log: publishing had waited for the end, and never came.
test('what a flush has logged is published, and its writers are told (SPEC B6)', t => {
  const done: string[] = []
  const parts = {
    shards: { flush: () => false, isLogged: (shard: number) => shard === 1 },
    outbox: {
      publish: (wanted: readonly unknown[]) => {
        done.push(`published for ${wanted.length}`)
        return new Map([[0, 7]])
      }
    },
    acks: {
      wanted: function* (isLogged: (shard: number) => boolean) {
        if (isLogged(1)) yield { group: 0, isDue: true }
        if (isLogged(2)) yield { group: 1, isDue: true }
      },
      published: (group: number, sequence: number) => done.push(`told ${group} of ${sequence}`)
    }
  } as unknown as LogAndPublishParts
  t.false(logAndPublish(parts, () => true), 'the rest is to follow')
  t.deepEqual(done, ['published for 1', 'told 0 of 7'])
})
