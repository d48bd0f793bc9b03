/** A budget that is larger than the JavaScript heap (SPEC S17). */
import test from 'ava'
import type { Shard } from '../../../engine/shard.js'
import { MemoryAccount, MemoryBudget } from '../../../storage/spilling/memory-budget.js'

const [BUDGET, HEAP] = [12_000, 2000]

function cacheIn (budget: MemoryBudget) {
  const account = new MemoryAccount({
    budget,
    shards: 100,
    clock: { wallMs: () => 0, monotonicMs: () => 0 },
    indexBytes: () => 0,
    otherBytes: () => 0,
    onWork: () => {}
  })
  /** Adds shards of 100 bytes. */
  const fill = (shards: number, tableBytes: number): void => {
    for (let shard = 0; shard < shards; shard++) {
      account.add({ shard, memory: { tableBytes } } as Shard, 100)
    }
  }
  return { account, fill }
}

test('packed records may fill the budget, far beyond the heap', t => {
  const budget = new MemoryBudget(BUDGET, HEAP)
  cacheIn(budget).fill(100, 98)
  t.true(budget.excessBytes <= 0)
  cacheIn(budget).fill(20, 98)
  t.true(budget.excessBytes > 0)
})

test('objects exceed the budget before they fill the heap', t => {
  const budget = new MemoryBudget(BUDGET, HEAP)
  cacheIn(budget).fill(15, 0)
  t.true(budget.excessBytes <= 0)
  cacheIn(budget).fill(5, 0)
  t.true(budget.excessBytes > 0)
})

test('evicting any shard makes room, also beside a cache of another kind', t => {
  const budget = new MemoryBudget(BUDGET, HEAP)
  const packed = cacheIn(budget)
  packed.fill(60, 98)
  cacheIn(budget).fill(10, 0)
  t.true(budget.excessBytes > 0)
  for (let shard = 0; shard < 15; shard++) packed.account.remove(shard)
  t.true(budget.excessBytes <= 0)
})
