/** The node of `millpond demo --cold`, in a process that can be killed. */
import { isDeepStrictEqual } from 'node:util'
import { ColdNode, itemKey, type ColdSetup } from './cold-node.js'
import type { Fields } from '../../engine/base/values.js'
import { keepHeapTight } from '../../node/system.js'
import { serveTasks } from './task-process.js'

let node: ColdNode
let beganMs = 0

function fieldsOf (item: number): Fields {
  return {
    title: `Article ${item} of seller ${item % 997}`,
    price: item % 10_000 / 100,
    stock: item % 50
  }
}

const tasks = {
  async open (setup: ColdSetup) {
    beganMs = performance.now()
    node = await ColdNode.open(setup)
    await node.cache.get(itemKey(0))
    return { readMs: performance.now() - beganMs, rssBytes: process.memoryUsage.rss() }
  },
  async load () {
    await node.load(fieldsOf)
    await node.node.close()
  },
  /** All of its puts are durable when it returns. */
  async traffic (forMs: number, perSecond: number) {
    // not during the load and the scan, which it would slow down
    keepHeapTight(node.setup.budgetBytes)
    await node.warmUp()
    const rounds = new Map<number, number>()
    const traffic = await node.traffic(forMs, perSecond, fieldsOf, rounds)
    await node.stored()
    return { ...traffic, rounds: [...rounds], residency: node.residency }
  },
  async warm () {
    await node.until(({ isWarmingUp }) => !isWarmingUp)
    return { warmMs: performance.now() - beganMs, resident: node.residency.resident }
  },
  /** Reads every record. */
  async check (rounds: ReadonlyArray<[item: number, round: number]>) {
    const roundOf = new Map(rounds)
    const { account } = node.shards.cold
    const hot = [...node.shards.topology.allShards()].filter(shard => account.isHot(shard))
    const right = new Uint8Array(node.setup.records)
    for await (const { key, fields } of node.cache.scan()) {
      const item = Number(key.slice(key.indexOf('-') + 1))
      const round = roundOf.get(item)
      right[item] = Number(
        isDeepStrictEqual(
          { ...fields },
          { ...fieldsOf(item), ...round === undefined ? {} : { round } }
        )
      )
    }
    const pushedOut = hot.filter(shard => node.shards.isSpilled(shard)).length
    return { wrong: right.filter(isRight => isRight === 0).length, hot: hot.length, pushedOut }
  }
}

export type DemoTasks = typeof tasks
serveTasks(tasks)
