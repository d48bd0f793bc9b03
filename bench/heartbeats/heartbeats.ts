/**
 * The cost of heartbeats at 1,024 placement groups with three replicas. The bytes are exact.
 * The processor time is the median of rounds that take turns.
 */
import { atMost, median, short, table, targetsTable, type Target } from '../measure.js'
import { heartbeatCost, type HeartbeatCost, type HeartbeatScene } from './beat-rig.js'

/** The bounds of SPEC R35, for 200 nodes. */
export const MOST_RECEIVED_BYTES_PER_SECOND = { idle: 50_000, busy: 200_000 } as const

export interface HeartbeatsReport {
  readonly rows: ReadonlyArray<HeartbeatScene & HeartbeatCost>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export async function runHeartbeats (quick: boolean): Promise<HeartbeatsReport> {
  const scenes = [200, 3].flatMap(nodes => [false, true].map(isBusy => ({ nodes, isBusy })))
  const measured = scenes.map(scene => ({ scene, costs: [] as HeartbeatCost[] }))
  for (let round = 0; round < (quick ? 1 : 5); round++) {
    for (const { scene, costs } of measured) costs.push(await heartbeatCost(scene, quick ? 20 : 60))
  }
  const rows = measured.map(({ scene, costs }) => ({
    ...scene,
    ...costs[0] as HeartbeatCost,
    heardUs: median(costs.map(({ heardUs }) => heardUs))
  }))
  const targets = rows.filter(({ nodes }) => nodes === 200).map(row => {
    const load = row.isBusy ? 'busy' : 'idle'
    const most = MOST_RECEIVED_BYTES_PER_SECOND[load]
    return atMost(`200 nodes, ${load}: bytes/s received`, row.receivedBytesPerSecond, most)
  })
  return { rows, targets, pass: targets.every(({ pass }) => pass) }
}

export function heartbeatsTable ({ rows, targets }: HeartbeatsReport): string {
  const lines = rows.map(row => [
    String(row.nodes),
    row.isBusy ? 'all change' : 'idle',
    ...[row.sentBytesPerSecond, row.receivedBytesPerSecond].map(bytes => bytes.toFixed(0)),
    short(row.heardUs)
  ])
  const head = ['nodes', 'placement groups', 'bytes/s sent', 'received', 'µs a beat heard']
  return `${table([head, ...lines])}\n\n${targetsTable(targets)}`
}
