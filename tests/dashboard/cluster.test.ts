/** The stats of running nodes, as a viewer gets them over HTTP. */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import type { HistoryPoint } from '../../dashboard/stats/collectors.js'
import type { Overview } from '../../dashboard/stats/cluster-view.js'
import { connect } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { served, TOKEN } from './served.js'

test('the history has the writes to other nodes, with no viewer there (SPEC W5)', async t => {
  const { network, viewer, open } = await served(t)
  await open('b', { caches: { d: { shards: 1, replicas: 1 } } })
  const client = await connect({ cluster: 'test' }, { network })
  t.teardown(() => client.close())
  await waitFor(async () => {
    await Promise.all([client.cache('c').put('k', { n: 1 }), client.cache('d').put('k', { n: 1 }),
      sleep(50)])
    const { points } = await viewer.get<{ points: HistoryPoint[] }>('history')
    return points.some(it => Number(it.caches?.['d']?.[0]) > 0 && it.writeAnswer[1] !== null)
  }, 'a point with these writes')
  t.pass()
})

test('a group has its lag, members and tombstones; a preview moves nothing (SPEC W3)', async t => {
  const { cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.put('gone', { n: 0 })
  await cache.resetGroup('g', 'earliest')
  await cache.putMany([['a', { n: 1 }], ['b', { n: 2 }]])
  await cache.delete('gone')
  const { caches } = await admin.overviewWhen('all looks', it => !it.isPartial)
  const lag = { keys: 3, deletes: 1 }
  t.like(caches[0]?.consumers?.value?.groups, [{ name: 'g', members: [], lag }])
  t.is((await admin.get<number[][]>('lag', { cache: 'c', group: 'g' }))[0]?.[1], 3)
  const wish = { cache: 'c', group: 'g', to: 'latest' }
  t.like(await admin.act({ ...wish, action: 'preview' }), { body: { lag: { keys: 0 } } })
  t.like(await cache.describeGroup('g'), { lag })
  t.like(await admin.act({ ...wish, action: 'reset', group: 'typo' }), { status: 404 })
  t.like(await admin.act({ ...wish, action: 'reset' }), { status: 200 })
  await admin.overviewWhen(
    'no lag',
    it => it.caches[0]?.consumers?.value?.groups[0]?.lag.keys === 0
  )
  const handling = cache.handle({ group: 'g', member: { name: 'm' } }, () => {})
  await admin.overviewWhen(
    'the member',
    it => it.caches[0]?.consumers?.value?.groups[0]?.members?.[0]?.shards === 8
  )
  t.like(await admin.act({ ...wish, action: 'reset' }), { body: { code: 'GROUP_IN_USE' } })
  await handling.drain()
})

test('the overview shows a pause and a resume as soon as they are made (SPEC W3)', async t => {
  const { cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.resetGroup('g', 'earliest')
  await admin.overviewWhen('the group', it => !it.isPartial)
  for (const [action, pausedShards] of [['pause', 8], ['resume', 0]] as const) {
    await admin.act({ action, cache: 'c', group: 'g' })
    const { caches } = await admin.get<Overview>('overview')
    t.like(caches[0]?.consumers?.value?.groups, [{ pausedShards }])
  }
})
