/** Placement groups that are given up once their owners have all of them. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { HandOver, type HandOverParts } from '../../../replication/rebalance/handover.js'
import { VirtualTime } from '../../support/virtual-time.js'

/** @param lacks how often the owner lacks something before it has it */
function handingOver (lacks: number) {
  const time = new VirtualTime(1)
  const steps: string[] = []
  const watch = { isSaved: true, saves: 0 }
  let [asked, writes] = [0, 0]
  const context = {
    shape: { replicas: 1 },
    ports: time.ports('a'),
    timing: { flushIntervalMs: 5 },
    limits
  } as unknown as CacheContext
  const handOver = new HandOver(context, {
    blocksHandOver: () => false,
    held: {
      owners: () => ['b'],
      isGoing: () => true,
      part: (_: number, isParting: boolean) => steps.push(isParting ? 'part' : 'stay')
    },
    peers: { all: () => [{ id: 'b', weight: 1 }], groupAt: () => ({ phase: 'ready' }) },
    flush: () => steps.push('flush'),
    watch,
    coverage: {
      contentOf: () => ++writes, // something changes all the time
      lacking: async (_: string, content: unknown) => {
        steps.push(`all of ${String(content)}?`)
        return asked++ < lacks ? [0] : []
      }
    }
  } as unknown as HandOverParts)
  return { time, steps, handOver, watch }
}

test('a group is given up under load, once nothing more is taken (SPEC R7)', async t => {
  const { time, steps, handOver } = handingOver(1)
  await time.wait(handOver.ifCovered(0, () => steps.push('given up')))
  t.deepEqual(steps, ['flush', 'all of 1?', 'all of 1?', 'part', 'flush', 'flush', 'all of 2?',
    'given up', 'stay'])
})

test('a group stays where its owners do not get all of it (SPEC R7)', async t => {
  const { time, steps, handOver } = handingOver(100)
  await time.wait(handOver.ifCovered(0, () => steps.push('given up')))
  t.false(steps.includes('part') || steps.includes('given up'))
})

test('a group stays until its new owners are written down, or cannot be (SPEC R7)', async t => {
  const { time, steps, handOver, watch } = handingOver(0)
  const step = () => time.wait(handOver.ifCovered(0, () => steps.push('given up')))
  watch.isSaved = false
  await step()
  await step()
  t.deepEqual(steps, [])
  watch.saves++ // something else has changed since
  await step()
  t.true(steps.includes('given up'))
})
