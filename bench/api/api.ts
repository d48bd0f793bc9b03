/**
 * The JSON API beside the native client: batched writes, `getMany` and consuming. Both sides use
 * the same two nodes, records, batch size and concurrency, and take turns in each round.
 */
import { connect } from '@nats-io/transport-node'
import { chunksOf } from '../../engine/base/collections.js'
import type { Cache } from '../../index.js'
import { CACHE, CLUSTER, inPlace, startCluster } from '../cluster.js'
import { atLeast, median, medianRatio, short, table, targetsTable,
  type Target } from '../measure.js'

const BATCH = 500
const IN_FLIGHT = 8
const KINDS = ['write', 'getMany', 'consume'] as const
type Kind = typeof KINDS[number]

export interface ApiReport {
  readonly records: number
  /** Records per second, in each round. */
  readonly rates: Record<Kind, { readonly native: number[], readonly api: number[] }>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

/** Each call returns the number of records that it has handled. */
interface Side {
  write(keys: readonly string[], round: number): Promise<number>
  getMany(keys: readonly string[]): Promise<number>
  consume(group: string, records: number): Promise<number>
}

const fieldsOf = (key: string, round: number) => ({
  name: `item ${key}`,
  country: 'France',
  price: round + 0.25,
  stock: round
})

function nativeSide (cache: Cache): Side {
  return {
    write: (keys, round) =>
      cache.putMany(keys.map(key => [key, fieldsOf(key, round)])).then(() => keys.length),
    getMany: async keys => (await cache.getMany(keys)).filter(Boolean).length,
    async consume (group, records) {
      let count = 0
      for await (const batch of cache.consume({ group, batchSize: BATCH })) {
        count += batch.changes.length
        await batch.commit()
        if (count >= records) break
      }
      return count
    }
  }
}

interface Reply {
  readonly records: readonly unknown[]
  readonly changes: readonly unknown[]
  readonly token: string
}

function apiSide (call: (operation: string, body: object) => Promise<Reply>): Side {
  return {
    async write (keys, round) {
      const writes = keys.map(key => ({ op: 'put', key, fields: fieldsOf(key, round) }))
      await call('write', { writes })
      return keys.length
    },
    getMany: async keys => (await call('getMany', { keys })).records.filter(Boolean).length,
    async consume (group, records) {
      let [count, token] = [0, null as string | null]
      while (count < records) {
        const reply: Reply = await call(`poll.${group}`, { token, batchSize: BATCH })
        count += reply.changes.length
        token = reply.token
        await call(`commit.${group}`, { token })
      }
      await call(`leave.${group}`, { token })
      return count
    }
  }
}

export function runApi (quick: boolean): Promise<ApiReport> {
  const [records, rounds] = quick ? [5000, 1] : [300_000, 3]
  return inPlace(async place => {
    const { nats, cache } = await startCluster(place, [])
    const connection = await connect({ servers: nats.url })
    place.teardown(() => connection.close())
    const api = apiSide(async (operation, body) => {
      const subject = `millpond.${CLUSTER}.v1.${CACHE}.${operation}`
      const reply = await connection.request(subject, JSON.stringify(body), { timeout: 30_000 })
      if (reply.headers?.has('Nats-Service-Error') === true) throw new Error(reply.string())
      return reply.json()
    })
    const sides = [['native', nativeSide(cache)], ['api', api]] as const
    const batches = chunksOf(Array.from({ length: records }, (_, n) => `sku-${n}`), BATCH)
    const overAll = async (work: (keys: readonly string[]) => Promise<number>): Promise<number> => {
      let count = 0
      const left = batches.values()
      await Promise.all(Array.from({ length: IN_FLIGHT }, async () => {
        for (const keys of left) {
          const done = await work(keys)
          count += done
        }
      }))
      return count
    }
    const none = () => ({ native: [], api: [] })
    const rates: ApiReport['rates'] = { write: none(), getMany: none(), consume: none() }
    // Round 0 creates the records and warms both sides up.
    for (let round = 0; round <= rounds; round++) {
      for (const [name, side] of round % 2 === 0 ? sides : sides.toReversed()) {
        const work = {
          write: () => overAll(keys => side.write(keys, round)),
          getMany: () => overAll(keys => side.getMany(keys)),
          consume: () => side.consume(`${name}-${round}`, records)
        }
        for (const kind of KINDS) {
          const begunMs = performance.now()
          const count = await work[kind]()
          if (count !== records) throw new Error(`${name} ${kind}: ${count} of ${records} records`)
          if (round > 0) rates[kind][name].push(records * 1000 / (performance.now() - begunMs))
        }
      }
    }
    const targets = KINDS.map(kind =>
      atLeast(`${kind}: API / native`, medianRatio(rates[kind].api, rates[kind].native), 0.5)
    )
    return { records, rates, targets, pass: quick || targets.every(({ pass }) => pass) }
  })
}

export function apiTable ({ records, rates, targets }: ApiReport): string {
  const rows = KINDS.map(kind => [kind, ...Object.values(rates[kind]).map(it => short(median(it)))])
  return [
    `Records per second, with ${short(records)} records in batches of ${BATCH}`,
    table([['', 'native client', 'JSON API'], ...rows]),
    targetsTable(targets)
  ].join('\n\n')
}
