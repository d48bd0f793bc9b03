/**
 * Injects faults from inside a node's process. It is preloaded before the real `millpond` command.
 * The URL parameter `?clock=` offsets the wall clock from the start, and `?slow=` slows the process
 * down for that many milliseconds. After that it takes commands from standard input:
 *
 *   clock 3600000   sets the wall clock an hour ahead
 *   stall 4000      blocks the event loop for four seconds
 *   suspend 4000    does the same, and also stops the monotonic clock
 *   burden 500      holds 500 MiB of extra memory until the next such command
 *   now             prints the wall clock
 *   timers          prints the number of timers and handles that keep the process alive
 *   heap            prints the bytes of heap and buffers that survive a full collection
 *   cursors         prints the position of each committed cursor (oracle.ts)
 *   encodings       prints digests of the canonical encodings (sim/oracle-encodings.ts)
 */
import { rmSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { heightsOf, join } from '../../engine/base/state-vector.js'
import { decodeCursor, entriesBelow } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import { TimeSlicer } from '../../engine/time-slices.js'
import { systemPorts } from '../../node/system.js'
import { patch } from '../sim/patch.js'
import { heldShard } from '../sim/inspection.js'
import { ShardSet } from '../../storage/shard-set.js'
import { encodingsOf, type ShardEncodings } from '../sim/oracle-encodings.js'

const CHUNK_BYTES = 1024 * 1024
/** A slow process runs for a tenth of each period of this length. */
const PERIOD_MS = 200

const settings = new URL(import.meta.url).searchParams
const rightMs = Date.now
let aheadMs = Number(settings.get('clock'))
Date.now = () => rightMs() + aheadMs

// libfaketime has already opened these. It would remove them on exit, but not after a kill.
if (process.env['FAKETIME_TIMESTAMP_FILE'] !== undefined) {
  for (const name of ['faketime_shm', 'sem.faketime_sem']) {
    rmSync(`/dev/shm/${name}_${process.pid}`, { force: true })
  }
}

const upMs = performance.now.bind(performance)
let suspendedMs = 0
performance.now = () => upMs() - suspendedMs

function wait (forMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, forMs)
}

const slowMs = Number(settings.get('slow'))
function stallForPeriod (): void {
  wait(PERIOD_MS * 0.9)
  if (upMs() < slowMs) setTimeout(stallForPeriod, PERIOD_MS * 0.1)
}
if (slowMs > 0) stallForPeriod()

/** Collected by patching `loggedRoot`, which each heartbeat calls for its digests. */
const shardSets = new Set<ShardSet>()
patch(
  ShardSet.prototype,
  'loggedRoot',
  original =>
    function (this: ShardSet, group: number) {
      shardSets.add(this)
      return original.call(this, group)
    }
)

/**
 * Works in time slices, because a node that inspects all its shards at once may be declared dead.
 */
async function ofEachShard<T> (
  inspect: (set: ShardSet, shard: number) => T[] | Promise<T[]>
): Promise<T[]> {
  const turns = new TimeSlicer(systemPorts)
  const found: T[] = []
  for (const set of shardSets) {
    for (const shard of set.topology.allShards()) {
      found.push(
        ...await turns.runWithPriority(() =>
          set.withCursors([set.topology.groupOf(shard)], () => inspect(set, shard))
        )
      )
    }
  }
  return found
}

function encodings (set: ShardSet, number: number): Promise<ShardEncodings[]> {
  return set.during(number, async () => {
    const shard = heldShard(set, number)
    return shard === undefined ? [] : [encodingsOf(shard)]
  })
}

function cursors (set: ShardSet, shard: number): Array<[name: string, place: number[]]> {
  return set.cursors.of([shard]).map(([, group, bytes]) => {
    const { generation, seen, retired } = decodeCursor(bytes, shard, limits)
    return [`${group} in shard ${shard}`, [generation, entriesBelow(join(seen, retired)),
      ...heightsOf(retired)]]
  })
}

function liveBytes (): number {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  collect()
  collect() // buffers are freed only by the collection after the one that found them dead
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

function answer (request: string, value: unknown): void {
  process.stdout.write(`${request} ${JSON.stringify(value)}\n`)
}

/** The buffers are filled, so that the operating system really has to allocate them. */
const burden: Buffer[] = []

const commands = createInterface(process.stdin)
commands.on('close', () => process.exit(1)) // the suite has exited
commands.on('line', line => {
  const [what, number] = line.split(' ')
  if (what === 'clock') aheadMs = Number(number)
  if (what === 'stall' || what === 'suspend') wait(Number(number))
  if (what === 'suspend') suspendedMs += Number(number)
  if (what === 'now') answer(what, Date.now())
  if (what === 'timers') answer(what, process.getActiveResourcesInfo().length)
  if (what === 'heap') answer(what, liveBytes())
  if (what === 'cursors') {
    void ofEachShard(cursors).then(all => answer(what, Object.fromEntries(all)))
  }
  if (what === 'encodings') void ofEachShard(encodings).then(all => answer(what, all))
  if (what === 'burden') {
    burden.length = 0
    for (let left = Number(number); left > 0; left--) burden.push(Buffer.alloc(CHUNK_BYTES, left))
  }
})
