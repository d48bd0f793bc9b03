import test from 'ava'
import * as fc from 'fast-check'
import { Topology } from '../../../engine/topology/topology.js'
import { balance } from '../../../pubsub/server/coordinator.js'

const takers = (names: readonly number[]) =>
  names.map(name => ({ name: `m${name}`, near: new Set([name, name + 1]) }))

test('shares are even and whole, and only what must move does (SPEC C24)', async t => {
  const members = fc.uniqueArray(fc.nat(40), { minLength: 1, maxLength: 30 })
  await fc.assert(fc.property(fc.constantFrom(4, 64), members, members, (groups, first, second) => {
    const topology = new Topology({ shards: 1000, groups })
    const before = balance(topology, takers(first), new Map())
    const after = balance(topology, takers(second), before)
    const of = (all: Map<number, string>, name: number) =>
      [...all.keys()].filter(slice => all.get(slice) === `m${name}`)
    const isCoarse = second.length <= groups
    const sizes = second.map(name => of(after, name).length)
    t.is(after.size, 256)
    t.true(Math.max(...sizes) - Math.min(...sizes) <= (isCoarse ? 256 / groups : 1))
    const isWhole = (group: number) =>
      new Set(topology.slicesOf(group).map(slice => after.get(slice))).size === 1
    if (isCoarse) t.true([...topology.allGroups()].every(isWhole))
    if (isCoarse && first.length > groups) return
    for (const name of second) {
      const [had, has] = [of(before, name), of(after, name)]
      t.is(had.filter(slice => has.includes(slice)).length, Math.min(had.length, has.length))
    }
  }))
})

test('a member gets the placement groups that are near it (SPEC C24)', t => {
  const topology = new Topology({ shards: 4, groups: 4 })
  const [a, b] = [{ name: 'a', near: new Set([0, 3]) }, { name: 'b', near: new Set([1, 2]) }]
  for (const before of [new Map(), balance(topology, [a], new Map())]) {
    t.deepEqual([...balance(topology, [a, b], before).values()], ['a', 'b', 'b', 'a'])
  }
})

test('a member that is away keeps its slices where parts become whole again (SPEC C24)', t => {
  const topology = new Topology({ shards: 64, groups: 4 })
  const before = balance(topology, takers([0, 1, 2, 3, 4]), new Map())
  for (const away of ['m0', 'm1', 'm2', 'm3']) {
    const left = takers([0, 1, 2, 3]).map(taker => ({ ...taker, isAway: taker.name === away }))
    const after = balance(topology, left, before)
    const of = (all: Map<number, string>) => new Map([...all].filter(([, name]) => name === away))
    t.deepEqual(Object.fromEntries(of(after)), Object.fromEntries(of(before)))
    t.deepEqual([after.size, new Set(after.values()).size], [64, 4])
  }
})
