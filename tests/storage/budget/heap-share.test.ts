import test from 'ava'
import { MemoryBudget } from '../../../storage/spilling/memory-budget.js'

const [BUDGET, HEAP] = [1200, 200]

function excessOf (resident: number, packed: number): number {
  const budget = new MemoryBudget(BUDGET, HEAP)
  budget.join({
    residentBytes: () => resident,
    packedBytes: () => packed,
    otherBytes: () => 0,
    onTemporaryShard: () => {},
    onExcess: () => {}
  })
  return budget.excessBytes
}

test('packed records may fill the budget, far beyond the heap (SPEC S17)', t => {
  t.true(excessOf(1000, 990) <= 0)
  t.true(excessOf(BUDGET, BUDGET - 10) > 0)
})

test('objects are evicted before they fill the heap, whatever the budget (SPEC S17)', t => {
  t.true(excessOf(1000, 850) <= 0)
  t.true(excessOf(1000, 1000 - HEAP) > 0)
  t.true(excessOf(HEAP, 0) > 0)
})
