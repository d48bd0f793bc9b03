/**
 * A node that has missed many writes is repaired over a slow link, under a rate limit (SPEC R30,
 * R42).
 */
import { writeBallast } from '../faults/ballast.js'
import type { Scenario } from '../scenario.js'

const LINK = { latencyMs: 20, bytesPerSecond: 1_000_000 }
const PEER_BYTES_PER_SECOND = 500_000
/** Records of 200,000 bytes. */
const MISSED_RECORDS = 25
/** The repair is under way by then, and not over. */
const BREAK_AFTER_BYTES = 2_000_000
const TIMEOUT_MS = 60_000

export const slowLinkScenarios: readonly Scenario[] = [{
  name: 'narrow-repair',
  shows: 'a node catches up over a slow link that drops, under a repair rate limit',
  nodes: ['a', 'b', 'c'],
  replicas: 3,
  ack: 'majority',
  run: async context => {
    const { cluster, until, expect } = context
    await context.sleep(1500)
    await cluster.kill('c')
    const deleteBallast = await writeBallast(context, MISSED_RECORDS, () => false)
    const links = cluster.linksOf('c')
    cluster.onFault('1 MB/s to c')
    for (const link of links) link.slow(LINK)
    const traffic = links.map(link => link.watch())
    const bytes = (): number => traffic.reduce((sum, each) => sum + each.bytes.back, 0)
    let isReady = false
    const breakOff = async (): Promise<void> => {
      await until(() => bytes() > BREAK_AFTER_BYTES, 'the repair to be under way', TIMEOUT_MS)
      expect(!isReady, 'the link breaks off before c is ready')
      cluster.onFault('the connections of c drop')
      for (const link of links) link.reset()
    }
    const starting = cluster.startNode('c', 1, { repairPeerRate: PEER_BYTES_PER_SECOND })
    await Promise.all([starting.then(() => isReady = true), breakOff()])
    await deleteBallast()
    for (const link of links) link.mend()
    cluster.onFault('ended: 1 MB/s to c', 'mend')
    await cluster.outlook.settled()
    await context.sleep(2000) // reads are checked for staleness only outside faults
  }
}]
