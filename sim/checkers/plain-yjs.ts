/**
 * Any Yjs document can read a shard (SPEC E7). A plain Y.Doc that is given the shard in the Yjs
 * format ends up with the same state vector and the same live entries, and converting back gives
 * the same bytes.
 */
import { sameVector } from '../../engine/base/state-vector.js'
import { yjs } from '../../engine/yjs/load.js'
import { ROOT, fromYjsUpdate, toYjsUpdate } from '../../engine/log/yjs-update.js'
import type { Limits } from '../../engine/limits.js'
import type { Shard } from '../../engine/shard.js'
import { Violation } from '../violation.js'
import type { NodeMachine } from '../world/node-machine.js'
import { heldShards } from './shard-contents.js'

/** Checks each distinct shard once, because replicas that agree hold the same bytes. */
export function checkYjs (machines: readonly NodeMachine[], cache: string): void {
  const checked = new Set<string>()
  for (const { name, inside, world: { limits } } of machines) {
    for (const shard of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      const id = `${shard.shard} ${shard.digest}`
      if (checked.has(id)) continue
      checked.add(id)
      const difference = differenceToYjs(shard, limits)
      if (difference === null) continue
      throw new Violation(
        'any Yjs document can read a shard',
        `${name}: shard ${shard.shard} of ${cache}: ${difference}`
      )
    }
  }
}

export function differenceToYjs (shard: Shard, ofWorld: Limits): string | null {
  // With small limits, a whole shard may exceed the maximum size of one update.
  const limits = { ...ofWorld, maxUpdateBytes: Infinity }
  const update = shard.encode()
  const inYjs = toYjsUpdate(update, limits)
  if (Buffer.compare(fromYjsUpdate(inYjs, limits), update) !== 0) return 'the way back differs'
  const { isWhole, live, stateVector } = readByYjs(inYjs)
  if (!isWhole) return 'Yjs waits for more'
  if (live !== shard.liveEntries) return `${live} entries in Yjs, ${shard.liveEntries} here`
  return sameVector(stateVector, shard.stateVector) ? null : 'Yjs has another state vector'
}

function readByYjs (update: Uint8Array) {
  const Y = yjs()
  const doc = new Y.Doc()
  Y.applyUpdate(doc, update)
  const { pendingStructs, pendingDs } = doc.store
  const read = {
    isWhole: pendingStructs === null && pendingDs === null,
    live: doc.getArray(ROOT).length,
    stateVector: Y.decodeStateVector(Y.encodeStateVector(doc))
  }
  doc.destroy()
  return read
}
