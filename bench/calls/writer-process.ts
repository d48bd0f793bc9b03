/** A client that writes, in a process of its own. Argument: the address of NATS. */
import { randomInt } from 'node:crypto'
import { connect } from '../../index.js'
import { CACHE, CLUSTER } from '../cluster.js'
import { BATCH } from '../versus/systems.js'
import { ORDERS } from '../versus/workloads.js'
import { repeat } from './load.js'

export interface WriterTask {
  readonly type: 'write'
  readonly records: number
  readonly forMs: number
}

const BATCHES_IN_FLIGHT = 4
const connecting = connect({ cluster: CLUSTER, nats: { servers: process.argv[2] ?? '' } })

async function write ({ records, forMs }: WriterTask): Promise<{ written: number }> {
  const cache = (await connecting).cache(CACHE)
  let written = 0
  await repeat(forMs, BATCHES_IN_FLIGHT, async () => {
    const first = randomInt(2 ** 30)
    await cache.putMany(Array.from(
      { length: BATCH },
      (_, n) => [ORDERS.keyOf(ORDERS.target(first + n, records)), ORDERS.part(n)]
    ))
    written += BATCH
  })
  return { written }
}

process.on('disconnect', () => process.exit())
process.on('message', (task: WriterTask) => void write(task).then(it => process.send?.(it)))
