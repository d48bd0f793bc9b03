/** The bounds of what a scrape sets going: looks at the lag, and requests to the disk. */
import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { LagSampler, storeSizes } from '../../../node/lifecycle/vitals.js'
import type { MonitoredGroup } from '../../../pubsub/admin/consumer-groups.js'
import { VirtualTime } from '../../support/virtual-time.js'

function looking () {
  const state = { nowMs: 0, begun: 0, end: (_: number[] | Error): void => {} }
  const looks = new LagSampler({
    clock: { monotonicMs: () => state.nowMs, wallMs: () => state.nowMs },
    limits: { ...limits, maxStatusItems: 2 },
    everyMs: 1000,
    assignedCaches: () => ['c'],
    async *monitor () {
      for (;;) {
        state.begun++
        const ages = await new Promise<number[] | Error>(resolve => state.end = resolve)
        if (ages instanceof Error) throw ages
        yield ages.map(ageMs => ({ lag: { ageMs } }) as MonitoredGroup)
      }
    }
  })
  return {
    /** @returns the looks so far, the ages that are shown, and their time */
    scrapeAt: (nowMs: number) => {
      state.nowMs = nowMs
      const [found] = looks.scraped()
      return [state.begun, found?.groups.map(({ lag }) => lag.ageMs), found?.atMs]
    },
    endAt: async (nowMs: number, outcome: number[] | Error) => {
      state.nowMs = nowMs
      state.end(outcome)
      await turn()
    }
  }
}

test('one check runs at a time, and a long one is followed by a long pause (SPEC H5)', async t => {
  const { scrapeAt, endAt } = looking()
  t.deepEqual([scrapeAt(0), scrapeAt(1999)], [[1, [], 0], [1, [], 0]])
  await endAt(2000, [1, 3, 2])
  t.deepEqual([scrapeAt(39_999), scrapeAt(40_000)], [[1, [3, 2], 2000], [2, [3, 2], 2000]])
  await endAt(40_001, [])
  t.deepEqual([scrapeAt(41_000), scrapeAt(41_001)], [[2, [], 40_001], [3, [], 40_001]])
})

test('a check that fails leaves no stats, and is tried again after a pause (SPEC H5)', async t => {
  const { scrapeAt, endAt } = looking()
  scrapeAt(0)
  await endAt(1, [7])
  scrapeAt(2000)
  await endAt(2001, new Error('no holder'))
  t.deepEqual([scrapeAt(3000), scrapeAt(3001)], [[2, [], 1], [3, [], 1]])
  await endAt(3002, [8])
  t.deepEqual(scrapeAt(3003), [3, [8], 3002])
})

test('a disk that hangs keeps no scrape waiting for long, and is asked once (SPEC H6)', async t => {
  const time = new VirtualTime(1)
  const size = { bytes: 1, walBytes: 2, freeBytes: 3 }
  let [asked, answer] = [0, (_: typeof size): void => {}]
  const sizes = storeSizes(
    new Map([['c', { path: 'c.sqlite' }]]),
    time.ports('a').timers,
    () => ++asked > 1 ? Promise.resolve(size) : new Promise(resolve => answer = resolve)
  )
  t.deepEqual([await time.wait(sizes()), await time.wait(sizes()), asked], [[], [], 1])
  answer(size)
  await turn()
  t.deepEqual(await time.wait(sizes()), [{ cache: 'c', ...size }])
})
