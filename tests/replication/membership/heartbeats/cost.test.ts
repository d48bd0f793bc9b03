/** The bytes of heartbeats: bounded in a large cluster, and the same at any number of shards. */
import test from 'ava'
import { heartbeatCost } from '../../../../bench/heartbeats/beat-rig.js'
import { MOST_RECEIVED_BYTES_PER_SECOND } from '../../../../bench/heartbeats/heartbeats.js'
import { intervals } from '../../../../engine/timing.js'
import { startCluster } from '../../../support/cluster.js'

for (const [load, most] of Object.entries(MOST_RECEIVED_BYTES_PER_SECOND)) {
  test(`of 200 ${load} nodes a process hears at most ${most} bytes/s (SPEC R35)`, async t => {
    const scene = { nodes: 200, isBusy: load === 'busy' }
    const { receivedBytesPerSecond, heardShare } = await heartbeatCost(
      scene,
      intervals.heartbeatsPerFull
    )
    t.is(heardShare, 1)
    t.true(receivedBytesPerSecond <= most, `${receivedBytesPerSecond} bytes/s`)
  })
}

test('whole nodes send as many bytes at 30,000 shards as at 1,000 (SPEC R35)', async t => {
  const bytes: number[] = []
  for (const shards of [1000, 30_000]) {
    const cluster = await startCluster(t, ['a', 'b'], { shards, groups: 64 })
    await cluster.time.advance(10_000)
    let heard = 0
    const ear = cluster.network.connect('ear')
    ear.subscribe('mp.test.hb.a', message => void (heard += message.bytes.length))
    await cluster.time.advance(10_000)
    bytes.push(heard)
  }
  const [few = 0, many = 0] = bytes
  t.true(few > 0 && many <= 1.01 * few, bytes.join())
  t.true(many < 4500, `${many} bytes in 10 s`)
})
