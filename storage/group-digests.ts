/**
 * Digests per placement group, of its shards and of its committed cursors. Equal digests mean equal
 * state. Every heartbeat carries them, so they are cached until something in the group changes.
 *
 * A root is a hash over the digests of a group's shards. These lie in one buffer, so a new root
 * recomputes only the shards that have changed. A group has a sketch from its first repair round
 * on.
 *
 * Invariant: at most limits.maxItemsPerStep shards have an outdated digest in a buffer.
 */
import { digest64, hexOf } from '../engine/base/hash.js'
import { digestOf } from '../engine/base/state-vector.js'
import type { Topology } from '../engine/topology/topology.js'
import type { Limits } from '../engine/limits.js'
import { GroupSketch, type ItemKind } from '../engine/base/rateless-sketch.js'

export interface GroupDigestsOptions {
  readonly topology: Topology
  readonly limits: Limits
  readonly ofShard: (shard: number) => string
  /** The digest of the committed cursors of these shards. */
  readonly ofCursors: (shards: readonly number[]) => string
}

const NO_ENTRIES = digestOf(new Map())
const NO_CURSORS = hexOf(0n)
const DIGEST_LENGTH = NO_ENTRIES.length
const DIGEST_BYTES = DIGEST_LENGTH / 2

/** The cursor digest of each shard in a group, and the shards for which it is outdated. */
interface CursorDigests {
  readonly digests: Buffer
  readonly moved: Set<number>
}

export class GroupDigests {
  readonly #options: GroupDigestsOptions
  readonly #roots = new Map<number, string>()
  /** The shard digests of each placement group whose root was ever computed. */
  readonly #buffers = new Map<number, Buffer>()
  readonly #outdated = new Set<number>()
  readonly #cursorRoots = new Map<number, string>()
  readonly #cursors = new Map<number, CursorDigests>()
  readonly #sketches = new Map<number, GroupSketch>()

  constructor (options: GroupDigestsOptions) {
    this.#options = options
  }

  /** One digest over all shards of a group. */
  root (group: number): string {
    let root = this.#roots.get(group)
    if (root !== undefined) return root
    const { topology, ofShard } = this.#options
    this.#update()
    const digests = this.#buffers.get(group) ?? bufferOf(topology.shardsOf(group).map(ofShard))
    this.#buffers.set(group, digests)
    this.#roots.set(group, root = digest64(digests))
    return root
  }

  #update (): void {
    const { topology, ofShard } = this.#options
    for (const shard of this.#outdated) {
      const digests = this.#buffers.get(topology.groupOf(shard))
      digests?.write(ofShard(shard), topology.placeInGroup(shard) * DIGEST_LENGTH, 'latin1')
    }
    this.#outdated.clear()
  }

  /** The digests of a group's shards, concatenated in shard order. */
  ofShards (group: number): string {
    this.root(group)
    return (this.#buffers.get(group) as Buffer).toString('latin1')
  }

  /** One digest over all committed cursors of a group: the XOR of the digests of its shards. */
  cursorRoot (group: number): string {
    let root = this.#cursorRoots.get(group)
    if (root !== undefined) return root
    const { topology, ofCursors } = this.#options
    const shards = topology.shardsOf(group)
    const { digests, moved } = this.#cursors.getOrInsertComputed(
      group,
      () => ({ digests: Buffer.alloc(shards.length * DIGEST_BYTES), moved: new Set(shards) })
    )
    for (const shard of moved) {
      digests.write(ofCursors([shard]), topology.placeInGroup(shard) * DIGEST_BYTES, 'hex')
    }
    moved.clear()
    const words = new Int32Array(digests.buffer, digests.byteOffset, shards.length * 2)
    const sum = new Int32Array(2)
    for (let i = 0; i < words.length; i++) {
      sum[i & 1] = (sum[i & 1] as number) ^ (words[i] as number)
    }
    this.#cursorRoots.set(group, root = Buffer.from(sum.buffer).toString('hex'))
    return root
  }

  /** Computes and caches both roots for the groups of these shards, one group per step. */
  *computingRoots (shards: readonly number[]): Generator<null, void, undefined> {
    for (const group of new Set(shards.map(shard => this.#options.topology.groupOf(shard)))) {
      this.root(group)
      this.cursorRoot(group)
      yield null
    }
  }

  /** The sketch of a group. It is valid until the group's next change. */
  sketch (group: number): GroupSketch {
    const { topology, ofShard, ofCursors } = this.#options
    const sketch = this.#sketches.get(group) ?? new GroupSketch(topology.shardsOf(group))
    this.#sketches.set(group, sketch)
    sketch.update((shard, kind) => {
      const digest = kind === 'entries' ? ofShard(shard) : ofCursors([shard])
      return digest === NO_ENTRIES || digest === NO_CURSORS ? null : digest
    })
    return sketch
  }

  #mark (shard: number, kind: ItemKind): void {
    const { topology } = this.#options
    this.#sketches.get(topology.groupOf(shard))?.mark(topology.placeInGroup(shard), kind)
  }

  /** Notes that a shard has new entries. */
  changed (shard: number): void {
    const { topology, limits } = this.#options
    if (topology.isParent(shard)) return topology.childrenOf(shard).forEach(it => this.changed(it))
    this.#roots.delete(topology.groupOf(shard))
    this.#mark(shard, 'entries')
    if (this.#outdated.has(shard)) return
    if (this.#outdated.size >= limits.maxItemsPerStep) this.#update()
    this.#outdated.add(shard)
  }

  cursorMoved (shard: number): void {
    // Its child shards are marked when they inherit the cursors.
    if (this.#options.topology.isParent(shard)) return
    const group = this.#options.topology.groupOf(shard)
    this.#cursorRoots.delete(group)
    this.#cursors.get(group)?.moved.add(shard)
    this.#mark(shard, 'cursors')
  }

  /** Clears all cached digests, because the set of shards has changed. */
  forgetAll (): void {
    this.#outdated.clear()
    for (const group of this.#options.topology.allGroups()) this.forget(group)
  }

  forget (group: number): void {
    this.#roots.delete(group)
    this.#buffers.delete(group)
    this.#cursorRoots.delete(group)
    this.#cursors.delete(group)
    this.#sketches.delete(group)
  }
}

/** Avoids Buffer.from, whose result would keep Node's buffer pool alive. */
function bufferOf (digests: readonly string[]): Buffer {
  return Buffer.alloc(digests.length * DIGEST_LENGTH, digests.join(''), 'latin1')
}

/** The digest of a placement group whose shards are all empty. */
export function emptyRoot (shards: number): string {
  return rootOf(Array<string>(shards).fill(NO_ENTRIES))
}

/** The digest of a placement group, from those of its shards in ascending order. */
export function rootOf (digests: readonly string[]): string {
  return digest64(Buffer.from(digests.join('')))
}
