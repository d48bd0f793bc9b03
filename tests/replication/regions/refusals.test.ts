/** Regions that do not fit, or are broken: each is named, and stops no other. */
import test from 'ava'
import { decodeCbor, encodeCbor } from '../../../engine/base/cbor.js'
import * as v from '../../../engine/checks/schema.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { checkNodeConfig } from '../../../node/config.js'
import { createMetrics } from '../../../node/observe/metrics.js'
import { permissionsOf, mayAnswerOn } from '../../../replication/transport/subjects.js'
import { packValue, unpackValue } from '../../../replication/regions/region-protocol.js'
import { RegionServer } from '../../../replication/regions/region-server.js'
import { patch } from '../../../verification/sim/patch.js'
import { compress } from '../../../storage/stores/compression.js'
import { CACHE } from '../../support/cluster.js'
import { THREE, TWO, World } from './world.js'

test('other shard counts are refused by name, and nothing is lost (SPEC R56)', async t => {
  const world = new World(t, TWO, {})
  const metrics = createMetrics()
  world.metrics.set('us1', metrics)
  await Promise.all([world.run('us1'), world.run('eu1', { caches: { [CACHE]: { shards: 8 } } })])
  await world.fill('us1', 'k', 10)
  await world.untilLinks('', 'refused')
  t.regex(
    world.links('us')[0]?.detail ?? '',
    /8 shards in 8 placement groups in region eu, and 4 in 2/
  )
  t.regex(await metrics.text(), /^millpond_region_linked{cache="prices",region="eu"} 0$/m)
  t.is((await world.recordsAt('eu1')).size, 0)
  await world.close('eu1')
  world.disks.delete('eu1')
  await world.run('eu1')
  await world.untilSame()
  t.is((await world.recordsAt('eu1')).size, 10)
  t.regex(await metrics.text(), /^millpond_region_linked{cache="prices",region="eu"} 1$/m)
})

test('a region whose time is far ahead ends no record of another (SPEC R56)', async t => {
  const world = await World.of(t, TWO, { expect: ['clock-ahead'] }, 1)
  await world.time.wait(world.cache('us1').put('k', { n: 1 }, { ttlMs: 600_000 }))
  await world.untilSame()
  world.time.setWrong('eu1', 3_600_000)
  await world.untilLinks('us', 'refused')
  await world.time.advance(5000)
  t.deepEqual([(await world.recordsAt('eu1')).size, (await world.recordsAt('us1')).size], [0, 1])
  t.regex(
    world.links('us')[0]?.detail ?? '',
    /the clocks of region eu are more than 60000 ms ahead/
  )
})

test('deletes that a region timestamped ahead stop no write elsewhere (SPEC R56)', async t => {
  const world = await World.of(t, TWO, {
    shards: 1,
    groups: 1,
    limits: limitsWith({ maxTombstonesPerReply: 3 }),
    timing: { collectIntervalMs: 500, tombstoneMinAgeMs: 1000, tombstoneMaxAgeMs: 1000 },
    expect: ['clock-ahead']
  }, 1)
  world.time.setWrong('eu1', 3_600_000)
  await world.untilLinks('us', 'refused')
  for (let n = 0; n < 8; n++) await world.time.wait(world.cache('eu1').delete(`gone${n}`))
  await world.time.advance(5000)
  world.time.setWrong('eu1', 0)
  await world.time.until(() => world.sumOf('resets', 'us') > 0, 'an answer with the floor')
  await world.fill('us1', 'k', 10)
  for (let n = 0; n < 8; n++) {
    await world.time.wait(world.cache('us1').put(`gone${n}`, { n }, { at: world.time.wallMs() }))
  }
  await world.close('eu1')
  world.disks.delete('eu1')
  await world.run('eu1')
  await world.untilSame()
  await world.fill('eu1', 'again', 10)
  t.is((await world.recordsAt('eu1')).size, 20)
})

const POISONS: Readonly<Record<string, (answer: object) => unknown>> = {
  'never answers': () => new Promise(() => {}),
  'answers with nonsense': () => ({ diffs: 7 }),
  'sends damaged diffs': answer =>
    'diffs' in answer
      ? {
        ...answer,
        diffs: (answer.diffs as Array<[number, Uint8Array, ...unknown[]]>)
          .map(([shard, update, ...rest]) => [shard, update.subarray(0, -1), ...rest])
      }
      : answer
}

for (const [how, poison] of Object.entries(POISONS)) {
  test.serial(`a region that ${how} stops no other (SPEC R55)`, async t => {
    const world = await World.of(t, THREE, { expect: ['update-refused'] }, 1)
    let requests = 0
    const undo = patch(
      RegionServer.prototype,
      'answer',
      answer =>
        async function (this: RegionServer, request) {
          const given = await answer.call(this, request) as object
          if (!this.context.self.id.startsWith('ap')) return given
          requests++
          return await poison(given)
        }
    )
    t.teardown(undo)
    await world.fill('ap1', 'poisoned', 20)
    await world.time.until(() => world.countOf('region-failed', 'eu') > 0, 'a failure')
    await world.fill('us1', 'k', 20)
    await world.time.advance(500)
    t.is((await world.recordsAt('eu1')).size, 20)
    await world.time.advance(20_000)
    t.true(requests < 60, `${requests} questions: a failure is followed by a rest`)
    undo()
    await world.untilSame()
    t.is((await world.recordsAt('eu1')).size, 40)
  })
}

test('bytes are compressed only where that pays (SPEC R51)', t => {
  const [short, long] = ['x'.repeat(100), 'x'.repeat(10_000)]
  t.is(decodeCbor(packValue(short, limits).subarray(1)), short)
  const packed = packValue(long, limits)
  t.like(unpackValue(v.string(), packed, limits), { value: long, bytes: packed.length })
  t.true(packed.length < 100)
})

test('a short message cannot unfold into a huge one (SPEC R55)', t => {
  const huge = 'x'.repeat(2 * 2 ** 20)
  const bomb = Buffer.concat([Uint8Array.of(1), compress(encodeCbor(huge))])
  t.throws(() => void unpackValue(v.string(), bomb, limits), { code: 'ENVELOPE_REFUSED' })
  t.true(unpackValue(v.string(), packValue(huge, limits), limits).value === huge)
})

test('a node may send to its regions in its own name only (SPEC R57)', t => {
  const ofRegions = (roles: Array<'node' | 'admin'>) =>
    Object.values(permissionsOf({ cluster: 'eu', name: 'a', roles, regions: ['us'] }))
      .map(({ allow }: { allow: string[] }) =>
        allow.filter(subject => !/^(?:(?:_INBOX_mp|mp|millpond)\.eu|\$SRV)\./.test(subject))
      )
  t.deepEqual(ofRegions(['node']), [['mpr.us.eu.>'], ['mpr.eu.us.>']])
  t.deepEqual(ofRegions(['admin']), [[], []])
})

test('an answer goes back over the link of its request only (SPEC R57)', t => {
  const inboxes = ['mpr.us.eu.a.c.1.c0', 'mpr.ap.eu.a.c.1.c0', 'mpr.us.eu.o.c', 'mp.eu.hb.a',
    '_IN.x']
  const allowed = (subject: string) => inboxes.filter(inbox => mayAnswerOn(inbox, subject))
  t.deepEqual(allowed('mpr.eu.us.q.c.2'), ['mpr.us.eu.a.c.1.c0'])
  t.deepEqual(allowed('mp.eu.q.a'), ['_IN.x'])
})

test('regions that cannot be are refused by name (SPEC R50)', t => {
  const refusals = [
    [{ with: 'us,eu' }, /lists eu, which is this cluster/],
    [{ with: 'u.s' }, /regions.with: the name "u.s" is invalid/],
    [{ with: 'a,b,c,d,e,f,g,h,i' }, /9 regions, at most 8/],
    [{ with: ['us'], caches: ['other'] },
      /lists other, which is not among the caches of this node: c/],
    [{ caches: 'c' }, /regions.with is missing/]
  ] as const
  for (const [regions, message] of refusals) {
    t.throws(() => checkNodeConfig({ cluster: 'eu', caches: { c: {} }, regions }, limits), {
      message
    })
  }
})
