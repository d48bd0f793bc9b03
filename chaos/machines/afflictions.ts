/**
 * Is loaded into the process of a node before the command, which is the one that users run: its
 * wall clock can be wrong, its event loop can stand still, its machine can be suspended, and it can
 * need more memory. With `?clock=` the clock is wrong from the start on, and with `?slow=` the
 * process is slow for so long. Then the lines of standard input decide.
 *
 *   clock 3600000   the wall clock is an hour ahead from now on
 *   stall 4000      nothing else runs for four seconds
 *   suspend 4000    the same, and the monotonic clock stands still
 *   burden 500      the program keeps 500 MiB more, until it is told another number
 *   timers          answered: the timers and handles that keep the process alive
 *   heap            answered: the bytes of the heap and of buffers that a whole collection leaves
 *   cursors         answered: how far each committed cursor is (chaos/work/cursor-watch.ts)
 *   encodings       answered: per shard, floor and state vector, a digest of its canonical encoding
 *                   (SPEC E2). Each replica drops tombstones and retires lives in its own time
 */
import { createInterface } from 'node:readline'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { digest64 } from '../../engine/base/hash.js'
import { encodeStateVector, join } from '../../engine/base/state-vector.js'
import { decodeCursor, entriesBelow } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import { encodeFloor } from '../../engine/garbage/floor.js'
import { patch } from '../../sim/patch.js'
import { heldShard } from '../../sim/checkers/shard-contents.js'
import { ShardSet } from '../../storage/shard-set.js'

const PIECE_BYTES = 1024 * 1024
/** Of so much time a slow process gets a tenth. */
const TURN_MS = 200

const settings = new URL(import.meta.url).searchParams
const rightMs = Date.now
let aheadMs = Number(settings.get('clock'))
Date.now = () => rightMs() + aheadMs

const upMs = performance.now.bind(performance)
let suspendedMs = 0
performance.now = () => upMs() - suspendedMs

function wait (forMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, forMs)
}

const slowMs = Number(settings.get('slow'))
function slowTurn (): void {
  wait(TURN_MS * 0.9)
  if (upMs() < slowMs) setTimeout(slowTurn, TURN_MS * 0.1)
}
if (slowMs > 0) slowTurn()

/** Each heartbeat asks them for their digests. */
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

function encodings (): Record<string, string> {
  const digests: Record<string, string> = {}
  for (const set of shardSets) {
    for (const number of set.topology.allShards()) {
      const shard = heldShard(set, number)
      if (shard === undefined) continue
      const premises = [encodeFloor(shard.floor), encodeStateVector(shard.stateVector)]
      digests[[number, ...premises.map(bytes => digest64(bytes))].join(' ')] = digest64(
        shard.encode()
      )
    }
  }
  return digests
}

function cursors (): Record<string, [generation: number, entries: number]> {
  const committed = [...shardSets].flatMap(set => set.cursors.of([...set.topology.allShards()]))
  return Object.fromEntries(committed.map(([shard, group, bytes]) => {
    const { generation, seen, retired } = decodeCursor(bytes, shard, limits)
    return [`${group} in shard ${shard}`, [generation, entriesBelow(join(seen, retired))]]
  }))
}

function liveBytes (): number {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  collect()
  collect() // buffers are let go of by the collection after the one that found them dead
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

function answer (question: string, value: unknown): void {
  process.stdout.write(`${question} ${JSON.stringify(value)}\n`)
}

/** Written to, so that the operating system has to give it. */
const burden: Buffer[] = []

const orders = createInterface(process.stdin)
orders.on('close', () => process.exit(1)) // whoever gives them is gone
orders.on('line', line => {
  const [what, number] = line.split(' ')
  if (what === 'clock') aheadMs = Number(number)
  if (what === 'stall' || what === 'suspend') wait(Number(number))
  if (what === 'suspend') suspendedMs += Number(number)
  if (what === 'timers') answer(what, process.getActiveResourcesInfo().length)
  if (what === 'heap') answer(what, liveBytes())
  if (what === 'cursors') answer(what, cursors())
  if (what === 'encodings') answer(what, encodings())
  if (what === 'burden') {
    burden.length = 0
    for (let left = Number(number); left > 0; left--) burden.push(Buffer.alloc(PIECE_BYTES, left))
  }
})
