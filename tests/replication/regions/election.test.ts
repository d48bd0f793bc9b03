/** Which replica speaks for its placement groups to other regions. */
import test from 'ava'
import { intervals } from '../../../engine/timing.js'
import { TWO, World } from './world.js'

test('a forwarder whose store fails gives way while another works (SPEC R51)', async t => {
  const world = new World(t, TWO, { groups: 4, expect: ['store-commit-failed'] })
  const full = new Set<string>()
  world.onStore = (store, node) => {
    const commit = store.commit.bind(store)
    store.commit = batch => full.has(node) ? Promise.reject(new Error('disk full')) : commit(batch)
    return store
  }
  await Promise.all(['eu1', 'us1', 'us2'].map(name => world.run(name)))
  await world.untilSame()
  const forwarded = () => ['us1', 'us2'].map(node => world.links(node)[0]?.forwardedGroups)
  const before = forwarded()
  t.false(before.includes(0))
  const steps = [[['us1'], [0, 4]], [['us1', 'us2'], before], [[], before]] as const
  for (const [step, [nodes, wanted]] of steps.entries()) {
    full.clear()
    for (const node of nodes) full.add(node)
    await world.fill('eu1', `step${step}-`, 20)
    await world.time.advance(5000)
    await world.untilSame()
    t.deepEqual(forwarded(), [...wanted])
    t.is((await world.recordsAt('us2')).size, 20 * (step + 1))
  }
})

test('a forwarder whose store hangs gives way until it answers (SPEC R51)', async t => {
  const world = new World(t, TWO, { groups: 4 })
  let [isHanging, answer] = [false, (): void => {}]
  const hang = new Promise<void>(resolve => answer = resolve)
  world.onStore = (store, node) => {
    const commit = store.commit.bind(store)
    store.commit = batch =>
      node === 'us1' && isHanging ? hang.then(() => commit(batch)) : commit(batch)
    return store
  }
  await Promise.all(['eu1', 'us1', 'us2'].map(name => world.run(name)))
  await world.untilSame()
  const forwarded = () => ['us1', 'us2'].map(node => world.links(node)[0]?.forwardedGroups)
  const before = forwarded()
  isHanging = true
  await world.fill('eu1', 'k', 20)
  await world.time.advance(intervals.storeStallMs / 2)
  t.deepEqual(forwarded(), before, 'a store that is only slow keeps its role')
  await world.time.advance(intervals.storeStallMs)
  t.deepEqual(forwarded(), [0, 4])
  answer()
  await world.time.advance(5000)
  await world.untilSame()
  t.deepEqual(forwarded(), before)
})

test('one old replica forwards while all owners are new and still fetch (SPEC R51)', async t => {
  const world = new World(t, TWO, { groups: 1 })
  await Promise.all(['eu1', 'us1', 'us2'].map(name => world.run(name)))
  await world.untilSame()
  const { random } = world.time.ports('values')
  const noise = () => Uint8Array.from({ length: 30_000 }, () => random.uint32())
  for (let n = 0; n < 20; n++) await world.fill('us1', `large${n}-`, 1, { noise: noise() })
  await world.untilSame()
  const config = { weight: 1000, repair: { peerBytesPerSecond: 32_768 } }
  await Promise.all(['us3', 'us4'].map(name => world.run(name, config)))
  const phases = () => world.statuses('us').flatMap(({ held }) => held.map(it => it.phase))
  await world.time.until(() => !phases().includes('ready'), 'no owner to be ready')
  await world.fill('eu1', 'eu', 1)
  await world.fill('us2', 'us', 1)
  await world.time.advance(4000)
  t.false(phases().includes('ready'))
  t.deepEqual(await world.time.wait(world.cache('us2').get('eu0')), { n: 1 })
  t.deepEqual(await world.time.wait(world.cache('eu1').get('us0')), { n: 1 })
  t.is(world.links('us').filter(it => it.forwardedGroups > 0).length, 1)
  await world.untilSame()
  t.is((await world.recordsAt('us3')).size, 22)
})
