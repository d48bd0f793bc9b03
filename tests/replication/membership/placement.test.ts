/**
 * Placement: pure, stable for ever, even by weight, spread over zones, and moving little more than
 * it must.
 */
import test from 'ava'
import { DRAINED_WEIGHT, MIN_CAPPED_GROUPS, Placement, rank,
  type Place } from '../../../replication/membership/placement.js'
import { describeSeed, pickSeed, seededRandom } from '../../support/ports.js'
import { seedsWithinBudget } from '../../support/properties.js'

const GROUPS = 1024
const GOLDEN = ['db', 'ca', 'ac', 'ad', 'ab', 'cb', 'ba', 'da']
const places = (...ids: string[]): Place[] => ids.map(id => ({ id }))
const all = (members: readonly Place[], replicas: number): string[][] =>
  new Placement('prices', { groups: GROUPS, replicas }).among(members)

test('golden values: changing them moves the data of every cluster', t => {
  const owners = all(places('a', 'b', 'c', 'd'), 2)
  t.deepEqual(owners.slice(0, GOLDEN.length).map(ids => ids.join('')), GOLDEN)
})

test('golden values of the cap: changing them moves data too', t => {
  const owners = new Placement('prices', { groups: 32, replicas: 2 })
    .among(places('a', 'b', 'c', 'd', 'e', 'f'))
  t.is(
    owners.map(ids => ids.join('')).join(' '),
    'db ca af ad ab fe ba de ea ec da fe ac ef ab bd ' +
      'bd ce bf bc bc da cb ce fd bf fc ed de ce ca df'
  )
})

test('every node computes the same, whatever the order of its view (SPEC R6)', t => {
  t.deepEqual(all(places('a', 'b', 'c', 'd'), 3), all(places('d', 'b', 'a', 'c'), 3))
})

test('owners are distinct, and as many as there can be', t => {
  for (const [members, replicas] of [[1, 3], [2, 2], [5, 3]] as const) {
    for (
      const owners of all(places(...Array.from({ length: members }, (_, i) => `n${i}`)), replicas)
    ) {
      t.is(owners.length, Math.min(members, replicas))
      t.is(new Set(owners).size, owners.length)
    }
  }
})

test('a join within the caps moves only the share of the new node, and back (SPEC R47)', t => {
  const before = all(places('a', 'b', 'c', 'd'), 2)
  const after = all(places('a', 'b', 'c', 'd', 'e'), 2)
  let gained = 0
  for (const [group, owners] of after.entries()) {
    const old = before[group] as string[]
    const fresh = owners.filter(id => !old.includes(id))
    t.true(fresh.length === 0 || fresh.join() === 'e')
    gained += fresh.length
  }
  t.true(Math.abs(gained / (GROUPS * 2) - 1 / 5) < 0.03, `${gained} of ${GROUPS * 2}`)
  t.deepEqual(all(places('a', 'b', 'c', 'd'), 2), before)
})

test('groups are shared in proportion to weight', t => {
  const members: Place[] = [{ id: 'a', weight: 1 }, { id: 'b', weight: 2 }, { id: 'c', weight: 1 }]
  const firsts = all(members, 1).flat()
  const shareOf = (id: string): number => firsts.filter(each => each === id).length / GROUPS
  t.true(Math.abs(shareOf('b') - 0.5) < 0.05)
  t.true(Math.abs(shareOf('a') - 0.25) < 0.05)
})

test('replicas never share a zone while there are enough, and fill up when there are not', t => {
  const members: Place[] = [{ id: 'a', zone: 'x' }, { id: 'b', zone: 'x' }, { id: 'c', zone: 'y' },
    { id: 'd', zone: 'y' }, { id: 'e', zone: 'z' }]
  const zoneOf = new Map(members.map(({ id, zone }) => [id, zone]))
  for (const owners of all(members, 3)) t.is(new Set(owners.map(id => zoneOf.get(id))).size, 3)
  for (const owners of all(members, 4)) t.is(new Set(owners).size, 4)
  for (const owners of all(members.slice(0, 2), 2)) t.is(owners.length, 2)
})

test('a node without a zone is one of its own', t => {
  for (const owners of all([{ id: 'a', zone: 'x' }, { id: 'b', zone: 'x' }, { id: 'c' }], 2)) {
    t.true(owners.includes('c'))
  }
})

test('replicas that have to share a zone share no host while there are enough (SPEC R40)', t => {
  const ids = ['x1a', 'x1b', 'x1c', 'x2a', 'y1a', 'y1b']
  const count = (owners: string[], letters: number): number =>
    new Set(owners.map(id => id.slice(0, letters))).size
  const zoned = ids.map(id => ({ id, zone: id[0], host: id[1] }))
  for (const owners of all(zoned, 2)) t.is(count(owners, 1), 2)
  for (const owners of all(zoned, 3)) t.is(count(owners, 2), 3)
  for (const owners of all(zoned, 4)) t.deepEqual([count(owners, 2), owners.length], [3, 4])
  const hosted = ids.map(id => ({ id, host: id.slice(0, 2) }))
  for (const owners of all(hosted, 3)) t.is(count(owners, 2), 3)
})

test('a host for each node places as no hosts do (SPEC R40)', t => {
  const members = ['x1', 'x2', 'x3', 'y1', 'y2'].map(id => ({ id, zone: id[0] }))
  t.deepEqual(all(members.map(each => ({ ...each, host: each.id })), 3), all(members, 3))
})

test('caches are placed independently', t => {
  const members = places('a', 'b', 'c', 'd')
  const same = Array.from(
    { length: GROUPS },
    (_, group) => rank('one', group, members)[0] === rank('two', group, members)[0]
  ).filter(Boolean).length
  t.true(Math.abs(same / GROUPS - 1 / 4) < 0.06)
})

/** The owners of one group, as plainly as can be: the best of each zone, each host, and all. */
function ownersOf (group: number, members: readonly Place[], replicas: number): string[] {
  const zones = new Map(members.map(({ id, zone, host }) => [id, zone ?? host ?? id]))
  const hosts = new Map(members.map(({ id, zone, host }) => [id, `${zone} ${host ?? id}`]))
  const ranked = rank('prices', group, members.filter(({ weight = 1 }) => weight > 0))
  const bestOf = (names: Map<string, string>): string[] =>
    ranked.filter(id => ranked.find(other => names.get(other) === names.get(id)) === id)
  return [...new Set([...bestOf(zones), ...bestOf(hosts), ...ranked])].slice(0, replicas)
}

test('owners follow from the members alone, however they come, change and go (SPEC R6, R40)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  for (let run = 0; run < 50; run++) {
    const [groups, replicas] = [1 + below(20), 1 + below(4)]
    const placement = new Placement('prices', { groups, replicas })
    const members = new Map<string, Place>()
    for (let step = 0; step < 30; step++) {
      for (let changes = 1 + below(3); changes > 0; changes--) {
        const id = `n${below(15)}`
        const weight = below(4) / 2
        const zone = below(4) === 0 ? undefined : `z${below(1 + run % 4)}`
        const host = below(4) === 0 || run % 5 === 0 ? undefined : `h${below(3)}`
        if (below(5) < 2) members.delete(id)
        else members.set(id, { id, weight, zone, host })
      }
      const now = [...members.values()]
      const expected = Array.from({ length: groups }, (_, group) => ownersOf(group, now, replicas))
      t.deepEqual(placement.among(now), expected)
    }
  }
})

test('a change of membership does not go through all members for each group (SPEC B6)', t => {
  let looked = 0
  const members = Array.from({ length: 50 }, (_, i): Place => ({
    get id () {
      looked++
      return `n${i}`
    }
  }))
  const placement = new Placement('prices', { groups: 50, replicas: 2 })
  placement.among(members)
  placement.among(members.slice(1))
  t.true(looked <= 2 * members.length, `${looked} looks`)
})

test('owners do not depend on the places that nodes had before (SPEC R44, R45)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = seededRandom(seed)
  const shape = { groups: 32, replicas: 3 }
  const kept = new Placement('prices', shape)
  const members = new Map<string, Place>()
  for (let change = 0; change < 500; change++) {
    const below = (n: number): number => random.uint32() % n
    const [id, isLast] = [`n${below(7)}`, below(2) === 0]
    const weight = isLast ? DRAINED_WEIGHT : 1 + below(2)
    if (below(5) === 0) members.delete(id)
    else members.set(id, { id, weight, isLast, zone: `z${below(3)}`, host: `h${below(2)}` })
    const now = [...members.values()]
    const owners = kept.among(now)
    t.deepEqual(owners, new Placement('prices', shape).among(now))
    const others = now.filter(each => each.isLast !== true).length
    const drained = Math.max(0, Math.min(shape.replicas, now.length) - others)
    t.true(owners.every(ids => ids.filter(it => members.get(it)?.isLast).length === drained))
  }
})

const DEFAULT_GROUPS = 64

function loadsOf (members: readonly Place[], replicas: number, cache = 'prices'): number[] {
  const copies = new Placement(cache, { groups: DEFAULT_GROUPS, replicas }).among(members).flat()
  return members.map(({ id }) => copies.filter(owner => owner === id).length)
}

test('of 3 to 12 nodes, none has over 1.1 times its share, also with one down (SPEC R48)', t => {
  for (const seed of seedsWithinBudget(t, 20)) {
    const random = seededRandom(seed)
    for (let nodes = 3; nodes <= 12; nodes++) {
      const members = Array.from({ length: nodes }, (_, i) => ({ id: `${random.uint32()}-${i}` }))
      for (const up of [members, members.toSpliced(random.uint32() % nodes, 1)]) {
        for (const replicas of [2, 3]) {
          const share = DEFAULT_GROUPS * Math.min(replicas, up.length) / up.length
          const fullest = Math.max(...loadsOf(up, replicas))
          t.true(fullest <= 1.1 * share, `${fullest} groups, for a share of ${share}`)
        }
      }
    }
  }
})

/** An id such as `x1a` is node a on host 1 in zone x. */
const located = (ids: string): Place[] =>
  ids.split(' ').map(id => ({ id, zone: id[0], host: id[1] }))
const weighted = (...weights: number[]): Place[] =>
  weights.map((weight, i) => ({ id: `n${i}`, weight }))

const CAPS: Record<string, [members: Place[], replicas: number, caps: number[]]> = {
  'weights': [weighted(1, 1, 2, 2, 2), 2, [17, 17, 35, 35, 35]],
  'a weight above one copy of each group': [weighted(100, 1, 1, 1, 1), 2, [64, 17, 17, 17, 17]],
  'a lone node in one of two zones': [located('x1 y1 y2 y3 y4'), 2, [64, 17, 17, 17, 17]],
  'a large zone among three': [located('x1 x2 x3 x4 y1 z1'), 2, [17, 17, 17, 17, 35, 35]],
  'fewer zones than replicas': [located('x1 y1 y2 y3 y4'), 3, [64, 35, 35, 35, 35]],
  'a lone node on one of two hosts': [located('x1a x2a x2b x2c'), 2, [64, 23, 23, 23]],
  'fewer hosts than replicas': [located('x1a x2a x2b x2c x2d'), 3, [64, 35, 35, 35, 35]],
  'a share below 10': [weighted(...Array<number>(16).fill(1)), 2, Array<number>(16).fill(9)],
  'a drained node': [
    [...weighted(1, 1, 1, 1), { id: 'last', weight: DRAINED_WEIGHT, isLast: true }],
    2,
    [35, 35, 35, 35, 0]
  ]
}
for (const [name, [members, replicas, caps]] of Object.entries(CAPS)) {
  test(`the cap of a node follows from the share that it can have: ${name} (SPEC R48)`, t => {
    const loads = Array.from({ length: 40 }, (_, i) => loadsOf(members, replicas, `cache-${i}`))
    t.deepEqual(members.map((_, i) => Math.max(...loads.map(each => each[i] as number))), caps)
  })
}

test('capped owners keep their spread, in any order and after any history (SPEC R6, R40)', t => {
  for (const seed of seedsWithinBudget(t, 20)) {
    const random = seededRandom(seed)
    const below = (end: number): number => random.uint32() % end
    const [zones, hosts] = [1 + below(4), 1 + below(4)]
    const shape = { groups: MIN_CAPPED_GROUPS + below(40), replicas: 1 }
    const kept = new Placement('prices', shape)
    const members = new Map<string, Place>()
    const spread = (ids: readonly string[] = []): number[] => {
      const owners = ids.map(id => members.get(id) as Place)
      const names = [ids, owners.map(it => it.zone), owners.map(it => `${it.zone} ${it.host}`)]
      return [ids.length, ...names.map(each => new Set(each).size)]
    }
    for (let step = 0; step < 25; step++) {
      const id = `n${below(12)}`
      const [zone, host] = [`z${below(zones)}`, `h${below(hosts)}`]
      if (below(5) === 0) members.delete(id)
      else members.set(id, { id, weight: below(8) / 3, zone, host })
      if (below(4) === 0) shape.replicas = 1 + below(4)
      const now = [...members.values()]
      const owners = kept.among(now)
      t.deepEqual(owners, new Placement('prices', shape).among(now.toReversed()))
      t.deepEqual(
        owners.map(ids => spread(ids)),
        owners.map((_, group) => spread(ownersOf(group, now, shape.replicas)))
      )
    }
  }
})

test('a weight that no setting allows still gives each group its owners', t => {
  for (const weight of [Infinity, Number.MAX_VALUE, Number.MIN_VALUE, NaN, -1]) {
    const owners = all(weighted(weight, weight, 1, 1, 1), 2)
    t.true(owners.every(ids => new Set(ids).size === 2))
  }
})
