/** The disk of one node is full: the others make writes durable (SPEC K4, K6, S4). */
import type { ScenarioContext, Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']
const DURABLE_RECORDS = 150

export const diskScenarios: readonly Scenario[] = [{
  name: 'full-and-killed',
  shows: 'a disk fills up, is freed, and is full again when all nodes are killed; no durable ' +
    'write is lost',
  nodes: NAMES,
  smallDisks: ['a'],
  replicas: 2,
  run: async context => {
    const { cluster, truth, sleep, until } = context
    for (const round of ['first', 'second']) {
      await sleep(1000)
      await fillUp(context)
      await writeDurably(context, round)
      if (round === 'second') break
      await cluster.disks.empty('a')
      // The node's log is no proof, because a small commit may have succeeded while the disk was
      // full.
      await until(
        async () => await writeToTwoStores(context, 'room') === DURABLE_RECORDS,
        'a to have free space'
      )
      await until(() => cluster.eventsOf('a', 'store-recovered') > 0, 'a to report that')
      // Operations must be durable again on every replica, where no other one can stand in.
      await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
        await cluster.cache.increment(`op${i}`, 'n', 1, { ack: 'durable' })
        truth.added(`op${i}`, 1, 'done')
      }))
    }
    await Promise.all(NAMES.map(name => cluster.kill(name)))
    await cluster.disks.empty('a')
    await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
    await sleep(1000)
  }
}, {
  name: 'full-and-one-wiped',
  shows: 'a full disk does not count as one of two copies, so such writes survive the loss of a ' +
    'disk',
  nodes: NAMES,
  smallDisks: ['a'],
  replicas: 2,
  ack: { durable: 2 },
  run: async context => {
    const { cluster, sleep } = context
    await sleep(3000)
    await fillUp(context)
    await writeToTwoStores(context, 'twice')
    await Promise.all(NAMES.map(name => cluster.kill(name)))
    await cluster.disks.empty('a')
    await cluster.wipe('b')
    await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
    await sleep(1000)
  }
}]

async function fillUp ({ cluster, until }: ScenarioContext): Promise<void> {
  const loggedBefore = cluster.eventsOf('a', 'store-commit-failed')
  await cluster.disks.fill('a')
  await until(() => cluster.eventsOf('a', 'store-commit-failed') > loggedBefore, 'a to run out of space')
}

/** Each write must succeed, whichever node is asked first, and must be there at the end. */
async function writeDurably ({ cluster, truth }: ScenarioContext, round: string): Promise<void> {
  await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
    const key = `${round}${i}`
    await cluster.cache.put(key, { i }, { ack: 'durable' })
    truth.keeps(key, { i })
  }))
}

/** @returns how many of the records were acknowledged as being in two stores */
async function writeToTwoStores ({ cluster, truth }: ScenarioContext, prefix: string): Promise<number> {
  const stored = await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
    const [key, ack] = [`${prefix}${i}`, { durable: 2 }]
    const put = cluster.cache.put(key, { i }, { ack, timeoutMs: 2000 })
    const isDone = await truth.write(key, 'put', ack, put) === 'done'
    if (isDone) truth.keeps(key, { i })
    return isDone
  }))
  return stored.filter(Boolean).length
}
