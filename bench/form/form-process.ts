/** An owner, its replica and a consumer of one tree, in a process of their own, round by round. */
import type { Fields } from '../../engine/base/values.js'
import { chunksOf } from '../../engine/base/collections.js'
import { encodeCbor } from '../../engine/base/cbor.js'
import { limits } from '../../engine/limits.js'
import { encodeParts } from '../../replication/transport/envelope.js'
import { keyOf, seededRandom } from '../engine/records.js'
import { timed } from '../measure.js'
import { retailRecords } from '../retail.js'
import { STAGES, stagesOfObjects, type DatedPut } from './stages.js'

export interface FormSetup {
  /** The folder of the tree whose values were objects; null for this one. */
  readonly tree: string | null
  /** Each feed writes its share of the fields of every record. */
  readonly feeds: number
  /** Each record has one of so many sets of names. */
  readonly shapes: number
  readonly quick: boolean
}

/** For one put or record: bytes, or microseconds of CPU. */
export type FormCosts = Record<
  | 'wireBytes'
  | 'rowBytes'
  | 'spreadWireBytes'
  | 'spreadRowBytes'
  | 'owner'
  | 'merge'
  | 'poll'
  | 'consumer'
  | 'get1k'
  | 'get10k',
  number
>

const LIVE = 10_000
const BATCH = 1000
const GETS = 500_000
/** A writer of 50,000 puts a second. */
const VERSIONS_PER_PUT = 20

const { tree, feeds, shapes, quick } = JSON.parse(process.argv[2] ?? '') as FormSetup
const stages = tree === null ? STAGES : await stagesOfObjects(tree)
const records = await retailRecords(quick)
const passes = quick ? 1 : 4
const random = seededRandom(1)
const keys = Array.from({ length: LIVE }, (_, record) => keyOf(record))
const deltas: Uint8Array[] = []
const open = (incarnation: number) =>
  new stages.Shard({
    limits: stages.limits,
    shard: 0,
    incarnation,
    onDelta: (_, delta) => deltas.push(delta),
    onEvent: () => {}
  })
const owner = open(0x9e3779b9)
const replica = open(0x85ebca6b)
let version = 1.8e15

function putOf (record: number, feed: number): DatedPut {
  const cells = Object.entries(records[Math.floor(random() * records.length)] as Fields)
  const suffix = shapes === 1 ? '' : String(record % shapes)
  const named = cells.map(([name, value], i) => [i === 0 ? name + suffix : name, value] as const)
  const fields = Object.fromEntries(named.filter((_, i) => i % feeds === feed))
  return { key: keys[record] as string, version: version += VERSIONS_PER_PUT, fields }
}

/** Each record once in each pass, in random order: the write buffer saves no side any work. */
function* batches (): Generator<Uint8Array> {
  for (let pass = 0; pass < passes; pass++) {
    const order = keys.map((_, record) => ({ record, by: random() })).sort((a, b) => a.by - b.by)
    const puts = order.map(({ record }) => putOf(record, (record + pass) % feeds))
    for (let at = 0; at < LIVE; at += BATCH) yield stages.send(puts.slice(at, at + BATCH))
  }
}

/** @param work says how many puts or records it was. @returns microseconds for each */
function cost (work: () => number): number {
  const spent = { cpuSeconds: 0, wallSeconds: 0 }
  const count = timed(spent, work)
  return spent.cpuSeconds * 1_000_000 / count
}

function pollAll (answers: Uint8Array[]): number {
  for (let pass = 0; pass < passes; pass++) {
    for (let cursor = stages.startOf(0), more = true; more;) {
      const page = stages.changesSince(owner, cursor, BATCH)
      if (page.outcome !== 'changes') throw new Error(`a poll was answered with ${page.outcome}`)
      answers.push(stages.answer(page.changes))
      cursor = page.cursor
      more = page.more
    }
  }
  return passes * LIVE
}

function getCost (hot: number): number {
  const get = (count: number): number => {
    for (let i = 0; i < count; i++) {
      if (owner.get(keys[i * 997 % hot] as string) === undefined) throw new Error('not found')
    }
    return count
  }
  get(hot)
  return cost(() => get(feeds > 1 || quick ? GETS / 10 : GETS))
}

function wireBytesOf (deltasPerBatch: number): number {
  let bytes = 0
  for (const some of chunksOf(deltas, deltasPerBatch)) {
    const batch = { incarnation: owner.incarnation, sequence: 1000, ack: false, cursors: [] }
    const content = encodeCbor({ ...batch, ...stages.publish(some.map(delta => [1000, delta])) })
    for (const part of encodeParts('deltas', 1, content, Infinity, '', limits)) bytes += part.length
  }
  return bytes
}

/** As among 30,000 shards in 64 groups: a flush has 400 deltas of one put each. */
function spreadBytes () {
  const puts = 400
  const shard = open(owner.incarnation)
  for (let record = 0; record < puts; record++) {
    stages.take(shard, stages.send([putOf(record, record % feeds)]))
    shard.flush()
  }
  return {
    spreadWireBytes: wireBytesOf(Math.round(puts / 64)) / puts,
    spreadRowBytes: stages.append(deltas) / puts
  }
}

const spread = spreadBytes()

function round (): FormCosts {
  const sent = [...batches()]
  const puts = passes * LIVE
  const answers: Uint8Array[] = []
  deltas.length = 0
  return {
    owner: cost(() => {
      for (const batch of sent) {
        stages.take(owner, batch)
        owner.flush()
      }
      return puts
    }),
    wireBytes: wireBytesOf(1) / puts,
    rowBytes: deltas.reduce((sum, delta) => sum + stages.append([delta]), 0) / puts,
    merge: cost(() => {
      if (deltas.every(delta => replica.merge(delta).outcome === 'merged')) return puts
      throw new Error('a delta was not merged')
    }),
    poll: cost(() => pollAll(answers)),
    consumer: cost(() => answers.reduce((sum, bytes) => sum + stages.receive(bytes).length, 0)),
    get1k: getCost(1000),
    get10k: getCost(LIVE),
    ...spread
  }
}

process.on('disconnect', () => process.exit())
process.on('message', () => process.send?.(round()))
