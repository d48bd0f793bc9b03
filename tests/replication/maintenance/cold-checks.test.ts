import test from 'ava'
import { ColdShardBackoff } from '../../../replication/maintenance/stability.js'

test('work that is held back is looked at ever more rarely, but for ever (SPEC S16)', t => {
  const looks = new ColdShardBackoff()
  const rounds = Array.from({ length: 200 }, (_, i) => i + 1)
  t.deepEqual(rounds.filter(() => looks.isDue(3, true)), [1, 2, 4, 8, 16, 32, 64, 128, 192])
  t.true(looks.isDue(4, true), 'each shard has its own rounds')
  t.false(looks.isDue(3, false))
  t.true(looks.isDue(3, true), 'new work is looked at at once')
})
