/** Work that many ask for runs once at a time, and misses nobody. */
import test from 'ava'
import { CoalescingRunner } from '../../../replication/rebalance/group-moves.js'

test('work that is asked for while it runs is done once more', async t => {
  const ends: Array<() => void> = []
  const work = new CoalescingRunner(() =>
    new Promise(resolve => {
      ends.push(resolve)
    })
  )
  const end = async (): Promise<void> => {
    ends.at(-1)?.()
    await new Promise(setImmediate)
  }
  work.trigger()
  t.is(ends.length, 1)
  work.trigger()
  work.trigger()
  t.is(ends.length, 1)
  await end()
  t.is(ends.length, 2)
  await end()
  t.is(ends.length, 2)
  work.trigger()
  t.is(ends.length, 3)
})
