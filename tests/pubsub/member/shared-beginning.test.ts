/** Members with `latest` in a group that was forgotten. */
import test from 'ava'
import { Members } from './members.js'

for (const aheadMs of [0, 20_000]) {
  test(`members begin together after a forgetting ${aheadMs} ms ahead (SPEC C23)`, async t => {
    const group = await Members.start(t)
    group.time.setWrong('admin', aheadMs)
    const admin = await group.client('admin')
    const earlier = await group.join('m0', { from: 'latest' })
    await group.rest(300)
    earlier.stop()
    await group.write('old')
    await group.rest(5000)
    t.true(await group.time.wait(admin.forgetGroup('g')))
    for (const name of ['m1', 'm2']) await group.client(name)
    group.network.setFaults({ delayMs: [100, 100] })
    await group.join('m1', { from: 'latest' })
    const writing = group.cache('a').putMany([['k', { n: 1 }]])
    await group.rest(300)
    await group.join('m2', { from: 'latest' })
    await group.time.wait(writing)
    await group.rest(15_000)
    t.deepEqual(group.delivered, ['k'])
  })
}
