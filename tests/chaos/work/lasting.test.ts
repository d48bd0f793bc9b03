/** A record that expires is looked for before its time is up. */
import test from 'ava'
import { EXPIRY_TTL_MS, putAndCheckExpiry } from '../../../verification/chaos/load.js'
import { TimedTruth } from './timed-truth.js'

/** @param lastsMs how long the record is there @param meanwhile is called in each pause */
async function mistakesOf (lastsMs: number, meanwhile = (_: TimedTruth): void => {}) {
  const truth = new TimedTruth()
  const cache = {
    put: () => Promise.resolve(),
    get: () => Promise.resolve(truth.atMs < lastsMs ? { lasts: true } : undefined)
  }
  await putAndCheckExpiry(cache, 't', truth, async ms => {
    meanwhile(truth)
    truth.atMs += ms
    return true
  })
  return truth.wrong.join()
}

test('a record that ends before its time is a mistake (SPEC E23)', async t => {
  t.is(await mistakesOf(EXPIRY_TTL_MS), '')
  t.regex(await mistakesOf(EXPIRY_TTL_MS * 0.8), /^t expired early/)
})

test('a record may end early that was put while the time of the nodes was behind', async t => {
  t.is(await mistakesOf(0, truth => truth.slowTimeUntilMs = 1), '')
})

test('a read that comes late, or during a cut, need not find the record', async t => {
  t.is(await mistakesOf(EXPIRY_TTL_MS, truth => truth.atMs += EXPIRY_TTL_MS), '')
  t.is(await mistakesOf(0, truth => truth.note('a route is cut', 'cut')), '')
})
