/** Which replica speaks for its placement groups to other regions. */
import test from 'ava'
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
