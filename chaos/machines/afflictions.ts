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
 *   now             answered: the wall clock
 *   timers          answered: the timers and handles that keep the process alive
 *   heap            answered: the bytes of the heap and of buffers that a whole collection leaves
 *   cursors         answered: how far each committed cursor is (chaos/work/cursor-watch.ts)
 *   encodings       answered: digests of the canonical encodings (sim/judges/encodings.ts)
 */
import { rmSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { heightsOf, join } from '../../engine/base/state-vector.js'
import { decodeCursor, entriesBelow } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import { Turns } from '../../engine/turns.js'
import { systemPorts } from '../../node/system-ports.js'
import { patch } from '../../sim/patch.js'
import { heldShard } from '../../sim/checkers/shard-contents.js'
import { ShardSet } from '../../storage/shard-set.js'
import { encodingsOf, type ShardEncodings } from '../../sim/judges/encodings.js'

const PIECE_BYTES = 1024 * 1024
/** Of so much time a slow process gets a tenth. */
const TURN_MS = 200

const settings = new URL(import.meta.url).searchParams
const rightMs = Date.now
let aheadMs = Number(settings.get('clock'))
Date.now = () => rightMs() + aheadMs

// libfaketime has these open already. It would remove them at an exit, but not after a kill.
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

/** Turn by turn: a node that looks at all of its shards at once may be taken for gone. */
async function ofEachShard<T> (
  look: (set: ShardSet, shard: number) => T[] | Promise<T[]>
): Promise<T[]> {
  const turns = new Turns(systemPorts)
  const found: T[] = []
  for (const set of shardSets) {
    for (const shard of set.topology.allShards()) {
      found.push(
        ...await turns.runAhead(() =>
          set.withCursors([set.topology.groupOf(shard)], () => look(set, shard))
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
  if (what === 'now') answer(what, Date.now())
  if (what === 'timers') answer(what, process.getActiveResourcesInfo().length)
  if (what === 'heap') answer(what, liveBytes())
  if (what === 'cursors') {
    void ofEachShard(cursors).then(all => answer(what, Object.fromEntries(all)))
  }
  if (what === 'encodings') void ofEachShard(encodings).then(all => answer(what, all))
  if (what === 'burden') {
    burden.length = 0
    for (let left = Number(number); left > 0; left--) burden.push(Buffer.alloc(PIECE_BYTES, left))
  }
})
