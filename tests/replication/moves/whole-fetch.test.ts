/** Placement groups are fetched chunk by chunk, and marked until then. */
import test from 'ava'
import { UnavailableError } from '../../../engine/errors.js'
import { fetchGroups } from '../../../replication/rebalance/group-fetcher.js'
import { MovingGroups } from '../../../replication/repair/exchange.js'

/** Fetches 30 groups; the exchange of the chunk with group 8 fails with this. */
async function fetching (failure: Error | null, answers = 1, grown = { groups: 0 }) {
  const moving = new MovingGroups()
  const seen: string[] = []
  const errors: Error[] = []
  const groups = Array.from({ length: 30 }, (_, i) => i)
  const exchange = async (_: string, some: readonly number[]): Promise<number> => {
    const marked = (as: string): number[] => groups.filter(group => moving.get(group) === as)
    seen.push(`${some.join()} beside ${marked('waits').length}`)
    if (marked('is fetched').join() !== some.join()) throw new Error('they are not marked')
    if (failure !== null && some.includes(8)) throw failure
    return answers
  }
  await fetchGroups({ exchange, moving }, 'b', groups, () => {}, error => errors.push(error), grown)
  return { seen, errors, left: moving.fetches.size }
}

test('groups are fetched in chunks, and left to repairs after their turn', async t => {
  t.deepEqual(await fetching(null), {
    seen: ['0,1,2,3,4,5,6,7 beside 22', '8,9,10,11,12,13,14,15 beside 14',
      '16,17,18,19,20,21,22,23 beside 6', '24,25,26,27,28,29 beside 0'],
    errors: [],
    left: 0
  })
})

test('a chunk that fails holds up no other, unless the peer is gone', async t => {
  const odd = new Error('odd')
  t.like(await fetching(odd), { errors: [odd], left: 0, seen: { length: 4 } })
  const gone = new UnavailableError('b has left')
  t.like(await fetching(gone), { errors: [gone], left: 0, seen: { length: 2 } })
})

test('the next peer is asked in one chunk only where the last one had little', async t => {
  const [much, little] = [{ groups: 0 }, { groups: 0 }]
  await fetching(null, 9, much)
  t.is((await fetching(null, 9, much)).seen.length, 4)
  await fetching(null, 0, little)
  const moving = new MovingGroups()
  const marks: string[] = []
  const exchange = async (_: string, some: readonly number[]): Promise<number> =>
    marks.push([...new Set(some.map(group => moving.get(group)))].join())
  await fetchGroups({ exchange, moving }, 'c', [...Array(30).keys()], () => {}, () => {}, little)
  t.deepEqual(marks, ['waits'], 'a write that waits still has its group repaired')
})

test('a group stays marked until the last of its fetches has ended', async t => {
  const moving = new MovingGroups()
  const fetch = (exchange: () => Promise<number>): Promise<void> =>
    fetchGroups({ exchange, moving }, 'b', [1], () => {}, () => {})
  await fetch(async () => {
    await fetch(() => Promise.resolve(0))
    t.is(moving.get(1), 'is fetched')
    return 0
  })
  t.false(moving.has(1))
})
