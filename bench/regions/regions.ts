/**
 * The bytes on the link between two regions, beside the information bound (SPEC R59):
 *
 *   B = log2 C(shards, shards that differ) bits + the entries, each as CBOR of key, version, fields
 *
 * A proxy between the two nats-servers counts every byte, both ways: from the handshake of the leaf
 * node until a second after all replicas are the same. Values are random bytes unless a row says
 * otherwise, so that compression hides no waste.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { LinkTraffic } from '../../verification/chaos/network-links.js'
import { chunksOf } from '../../engine/base/collections.js'
import { encodeCbor } from '../../engine/base/cbor.js'
import { Topology } from '../../engine/topology/topology.js'
import { bitsToName } from '../../replication/repair/sketch-round.js'
import { compress } from '../../storage/stores/compression.js'
import { BenchWrites, type BenchWrite } from '../engine/records.js'
import { ensureServer } from '../ensure-server.js'
import { atMost, median, pause, short, table, targetsTable, type Target } from '../measure.js'
import { LinkedRegions } from './linked-regions.js'

export interface RegionsReport {
  readonly suite: 'regions'
  readonly quick: boolean
  /** Those that have no bound. */
  readonly figures: Record<string, number>
  readonly targets: Target[]
  readonly pass: boolean
}
type RegionsRun = Omit<RegionsReport, 'suite' | 'pass'>

const MOST_OF_BOUND = 1.5
/** Batches go by time, so the share of their heads depends on how fast the machine writes. */
const TWICE = 2
const AFTERWARDS_MS = 1000
const VALUE_BYTES = 160
/** Microseconds since 1970. */
const A_VERSION = 2n ** 51n

const PARTS: { readonly [name: string]: (run: RegionsRun) => Promise<void> } = {
  'few shards': run =>
    LinkedRegions.with({ shards: 64, groups: 64 }, async regions => {
      const records = run.quick ? 1000 : 50_000
      await fill(regions, records)
      for (const k of run.quick ? [200] : [500, 5000, 25_000]) {
        await comeBack(run, regions, `64 shards, k = ${k}`, noisy(k, records))
      }
      await live(run, regions, records)
      if (run.quick) return
      await comeBack(run, regions, '64 shards, k = 50', noisy(50, records), { hasBound: false })
      const texts = new BenchWrites(2).over(records, 5000)
      await comeBack(run, regions, '64 shards, k = 5000 of text', texts)
    }),
  'many shards': async run => {
    if (run.quick) return
    await LinkedRegions.with({ shards: 10_000, groups: 64 }, async regions => {
      await fill(regions, 20_000)
      for (const k of [500, 5000]) {
        await comeBack(run, regions, `10,000 shards, k = ${k}`, noisy(k, 20_000))
      }
      const meanwhile = async (): Promise<void> => {
        await regions.nodes.us[1]?.close()
        await regions.open('us', 1)
      }
      const name = '10,000 shards, k = 500, a node restarts'
      await comeBack(run, regions, name, noisy(500, 20_000), { hasBound: false, meanwhile })
    })
  },
  compression: async ({ figures }) => {
    for (const records of [1, 2, 10, 2500]) {
      const plain = encodeCbor(new BenchWrites(1).over(records, records))
      const name = `compression of ${plain.length} bytes of text`
      figures[`${name}: share left`] = compress(plain).length / plain.length
      const timesMs = Array.from({ length: 21 }, () => pause(() => compress(plain)))
      figures[`${name}: ms`] = median(timesMs)
    }
  }
}

function noisy (count: number, records: number): BenchWrite[] {
  return new BenchWrites(count).over(records, count)
    .map(({ key }) => ({ key, fields: { value: new Uint8Array(randomBytes(VALUE_BYTES)) } }))
}

/** Every node writes some, so state vectors have up to four lives. */
async function write (regions: LinkedRegions, writes: readonly BenchWrite[]): Promise<void> {
  const caches = [0, 1].flatMap(n => [regions.cache('eu', n), regions.cache('us', n)])
  for (const [place, cache] of caches.entries()) {
    const share = writes.filter((_, i) => i % caches.length === place)
    for (const some of chunksOf(share, 1000)) {
      await cache.putMany(some.map(({ key, fields }) => [key, fields]), {
        ack: 'buffered',
        timeoutMs: 60_000
      })
    }
  }
}

async function fill (regions: LinkedRegions, records: number): Promise<void> {
  await write(regions, new BenchWrites(1).over(records, records))
  await regions.untilSame()
}

function boundOf ({ shape }: LinkedRegions, writes: readonly BenchWrite[]): number {
  const topology = new Topology(shape)
  const { size } = new Set(writes.map(({ key }) => topology.shardOf(key)))
  return writes.reduce(
    (sum, { key, fields }) => sum + encodeCbor([key, A_VERSION, fields]).length,
    Math.ceil(bitsToName(size, shape.shards) / 8)
  )
}

function bytesOf ({ bytes }: Readonly<LinkTraffic>): number {
  return bytes.there + bytes.back
}

/** Both regions are written to while their link is cut. */
async function comeBack (
  { figures, targets }: RegionsRun,
  regions: LinkedRegions,
  name: string,
  writes: readonly BenchWrite[],
  { hasBound = true, meanwhile = async (): Promise<void> => {} } = {}
): Promise<void> {
  await regions.cut()
  await meanwhile()
  await write(regions, writes)
  const traffic = regions.link.watch()
  regions.link.mend()
  await regions.untilSame()
  await sleep(AFTERWARDS_MS)
  const share = bytesOf(traffic) / boundOf(regions, writes)
  figures[`${name}: bytes`] = bytesOf(traffic)
  if (hasBound) targets.push(atMost(`back, ${name}: bytes / B`, share, MOST_OF_BOUND))
  else figures[`${name}: bytes / B`] = share
}

/** With two replicas on each side, a record that crossed twice would double the bytes. */
async function live (run: RegionsRun, regions: LinkedRegions, records: number): Promise<void> {
  const idleMs = run.quick ? 1000 : 5000
  const idle = regions.link.watch()
  await sleep(idleMs)
  run.figures['idle: bytes per second'] = bytesOf(idle) * 1000 / idleMs
  for (const [each, times] of run.quick ? [[20, 10]] as const : [[1, 200], [20, 300]] as const) {
    const [writes, traffic] = [noisy(each * times, records), regions.link.watch()]
    for (let at = 0; at < writes.length; at += each) {
      await write(regions, writes.slice(at, at + each))
      await sleep(10)
    }
    await regions.untilSame()
    const name = `live, ${each} in 10 ms: bytes / B`
    const share = bytesOf(traffic) / boundOf(regions, writes)
    if (each > 1) run.targets.push(atMost(name, share, TWICE))
    else run.figures[name] = share
  }
}

/** @param only a part of the name of one of PARTS; '' for all */
export async function runRegions (quick: boolean, only: string): Promise<RegionsReport> {
  const parts = Object.entries(PARTS).filter(([name]) => name.includes(only))
  if (parts.length === 0) throw new Error(`the parts are: ${Object.keys(PARTS).join(', ')}`)
  ensureServer('nats-server')
  const run: RegionsRun = { quick, figures: {}, targets: [] }
  for (const [, part] of parts) await part(run)
  return { suite: 'regions', ...run, pass: quick || run.targets.every(({ pass }) => pass) }
}

export function regionsTable ({ figures, targets }: RegionsReport): string {
  const rows = Object.entries(figures).map(([name, value]) => [name, short(value)])
  return [table(rows), targetsTable(targets)].join('\n\n')
}
