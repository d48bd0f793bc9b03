/** A node or a client of the repair benchmark, in a process of its own. */
import { setTimeout as sleep } from 'node:timers/promises'
import { chunksOf } from '../../engine/base/collections.js'
import { encodeCbor } from '../../engine/base/cbor.js'
import { connect, openNode, type Cache, type ClientConfig, type Fields, type MillpondNode,
  type NodeConfig } from '../../index.js'
import { BenchWrites } from '../engine/records.js'

const BATCH = 1000
const WRITE_EVERY_MS = 5
/** The paced writer goes round these keys, which no fill has. */
const WRITER_KEYS = 1000

let node: MillpondNode
let cache: Cache
let writing: { isOn: boolean, readonly tookMs: Promise<number[]> } | undefined

/** Each put is timed from when it was due: a writer that is held up does not hide the wait. */
async function writeAtPace (isOn: () => boolean): Promise<number[]> {
  const puts: Array<Promise<number>> = []
  for (let dueMs = performance.now() + WRITE_EVERY_MS;; dueMs += WRITE_EVERY_MS) {
    if (dueMs > performance.now()) await sleep(dueMs - performance.now())
    if (!isOn()) return await Promise.all(puts)
    const fromMs = Math.min(dueMs, performance.now())
    const put = cache.put(
      `written:${puts.length % WRITER_KEYS}`,
      { number: puts.length },
      { ack: 'buffered' }
    )
    puts.push(put.then(() => performance.now() - fromMs, () => Infinity))
  }
}

const tasks = {
  listens: () => true,
  async open (config: NodeConfig, name: string) {
    node = await openNode(config)
    cache = node.cache(name)
  },
  async connect (config: ClientConfig, name: string) {
    cache = (await connect(config)).cache(name)
    await cache.get('whether a node answers')
  },
  whenReady: (timeoutMs: number) => node.whenReady({ timeoutMs }),
  status: () => node.status(),
  close: () => node.close(),
  /**
   * Writes the records keyOf(0), keyOf(1), ... of about 200 bytes.
   * @returns the bytes of their keys and values as CBOR, without names and versions
   */
  async fill (records: number) {
    let bytes = 0
    for (const writes of new BenchWrites(1).first(records, BATCH)) {
      for (const { key, fields } of writes) {
        bytes += encodeCbor([key, ...Object.values(fields)]).length
      }
      await cache.putMany(writes.map(({ key, fields }) => [key, fields] as const), {
        ack: 'buffered'
      })
    }
    await cache.flush()
    return bytes
  },
  async put (puts: ReadonlyArray<readonly [key: string, fields: Fields]>) {
    for (const some of chunksOf(puts, BATCH)) await cache.putMany(some, { ack: 'buffered' })
    await cache.flush()
  },
  startWriting () {
    writing = { isOn: true, tookMs: writeAtPace(() => writing?.isOn ?? true) }
  },
  /** @returns how long each put took; Infinity for one that failed */
  async stopWriting () {
    if (writing === undefined) throw new Error('the writer was not started')
    writing.isOn = false
    const tookMs = await writing.tookMs
    writing = undefined
    return tookMs
  }
}
export type RepairTasks = typeof tasks

process.on('disconnect', () => process.exit())
process.on('SIGTERM', () => process.exit()) // so that --cpu-prof writes its file
process.on('message', ({ type, args }: { type: keyof RepairTasks, args: unknown[] }) => {
  const task = tasks[type] as (...given: unknown[]) => unknown
  void Promise.resolve(task(...args)).then(result => process.send?.({ result }))
})
