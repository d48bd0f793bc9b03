import test from 'ava'
import * as fc from 'fast-check'
import { PositionHistory } from '../../../pubsub/consumer/positions.js'

test('each batch has the cursors of its time, and the shards that moved before it', async t => {
  const rounds = fc.array(fc.array(fc.nat(199), { maxLength: 12 }), { maxLength: 30 })
  await fc.assert(fc.property(rounds, all => {
    const cursors = new Array<number>(200).fill(0)
    const history = new PositionHistory(cursors)
    const batches = all.map(shards => {
      for (const shard of shards) {
        history.moving(shard)
        cursors[shard] = (cursors[shard] as number) + 1
      }
      t.deepEqual(history.takeMoved(), [...new Set(shards)].sort((a, b) => a - b))
      return [history.now(), [...cursors]] as const
    })
    for (const [later, then] of batches) t.is(later().join(), then.join())
  }))
})
