/** Things leave at once after quiet, and together under load. */
import test from 'ava'
import { Linger } from '../../../engine/async/timers.js'
import { VirtualTime } from '../../support/virtual-time.js'

async function runsIn100Ms (perMs: number, intervalMs = 10): Promise<number> {
  const time = new VirtualTime(1)
  let runs = 0
  const gathering = new Linger(time.ports('a'), intervalMs, () => runs++)
  await time.advance(intervalMs)
  for (let ms = 0; ms < 100; ms++) {
    for (let i = 0; i < perMs; i++) gathering.add()
    await time.advance(1)
  }
  return runs
}

test('one thing in a millisecond waits for no other', async t => {
  t.is(await runsIn100Ms(1), 100)
})

test('many things leave once in an interval', async t => {
  t.is(await runsIn100Ms(200), 11)
})

test('a long interval saves messages also where things are few', async t => {
  t.is(await runsIn100Ms(1, 50), 3)
})

test('pauses of less than a millisecond add up', async t => {
  const time = new VirtualTime(1)
  let runs = 0
  const gathering: Linger = new Linger(time.ports('a'), 10, () => {
    if (++runs < 1000) gathering.add()
  })
  gathering.add()
  await time.advance(100)
  t.is(runs, 161)
})
