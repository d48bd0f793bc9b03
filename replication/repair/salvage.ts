/**
 * Restores the intact blocks and deltas of damaged shards, if no other node has them (SPEC S11). An
 * operator must request this, because it gives up the damaged ones for good.
 *
 *   read the quarantine --> for each shard: decode --> fetch from every replica --> merge the rest
 *
 * Invariants:
 * - Nothing is given up while a store that may have it is offline.
 * - Two replicas never salvage a shard at the same time. Each would make the other lose what it has
 *   given up itself.
 */
import { Semaphore } from '../../engine/async/concurrency.js'
import { pause } from '../../engine/async/timers.js'
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import { ShardSalvage } from '../../engine/blocks/salvage.js'
import { ClosedError, UnavailableError } from '../../engine/errors.js'
import { gapTimeoutMs } from '../../engine/timing.js'
import { expandWriterSummaries } from '../../engine/tombstones/writer-summaries.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { IntactBlob, Store } from '../../storage/store.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { Roster } from '../groups/roster.js'
import type { Exchange } from './exchange.js'
import type { Topology } from '../../engine/topology/topology.js'
import { blobConverterFor } from '../../engine/split.js'

/** The result of `salvage` for a shard that had intact data in the quarantine. */
export interface SalvagedShard {
  readonly cache: string
  readonly shard: number
  /**
   * The number of writes restored. It is 0 if the shard already had them all, for example from
   * another node.
   */
  readonly entries: number
  /** Why the shard was left unchanged. Its data stays in the quarantine for another attempt. */
  readonly refused?: string
  /**
   * Replicas that did not confirm the salvaged shard in time. They get it with their next repair.
   */
  readonly unconfirmed?: readonly string[]
}

type ShardOutcome = Omit<SalvagedShard, 'cache' | 'shard'>

const refusal = (refused: string): ShardOutcome => ({ entries: 0, refused })

export interface SalvageParts {
  readonly client: PeerClient
  readonly shards: ShardSet
  readonly persister: Pick<Persister, 'synced'>
  readonly held: Pick<HeldGroups, 'phase'>
  readonly peers: CachePeers
  readonly roster: Pick<Roster, 'absent'>
  readonly exchange: Pick<Exchange, 'exchange'>
}

export class Salvage {
  readonly #context: CacheContext
  readonly #parts: SalvageParts
  readonly #mutex = new Semaphore(1)
  #shard: number | undefined
  #closed = false

  constructor (context: CacheContext, parts: SalvageParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * Resolves once everything is stored. Calls run one at a time. @throws StoreError, ClosedError
   */
  run (store: Store): Promise<SalvagedShard[]> {
    return this.#mutex.run(() => this.#run(store))
  }

  async #run (store: Store): Promise<SalvagedShard[]> {
    const { cache, topology } = this.#context
    const report: SalvagedShard[] = []
    for (const [shard, blobs] of await intactBlobsOf(store, topology)) {
      if (!topology.includes(shard)) continue
      const outcome = await this.#parts.shards.during(shard, () => this.#restore(shard, blobs))
        .finally(() => this.#shard = undefined)
      report.push({ cache, shard, ...outcome })
      this.#assertOpen()
      await this.#parts.persister.synced()
    }
    return report
  }

  async #restore (shard: number, blobs: readonly RoutedBlob[]): Promise<ShardOutcome> {
    const { limits, ports, topology } = this.#context
    const { shards, client, exchange } = this.#parts
    const group = topology.groupOf(shard)
    const known = expandWriterSummaries(shards.horizon(shard).eras, shards.known(shard))
    const remains = new ShardSalvage(known, limits)
    const fetched = new Set<string>()
    try {
      for (const { kind, bytes, shard: from, shift } of blobs) {
        const way = from === shard ? undefined : blobConverterFor(from, [shard, shift], topology)
        await timeSlicerOf(ports).run(() => remains[kind](bytes, way))
      }
      if (remains.isEmpty) return { entries: 0 }
      if (this.#context.regions !== undefined) {
        return refusal(
          'the cache is shared with other regions, which may have more of this shard and ' +
            'would lose it'
        )
      }
      this.#shard = shard // set before asking, so that of two nodes at least one sees the other
      for (const peer of this.#allReplicasOrThrow(group)) {
        if (await client.ask(client.incarnationOf(peer), 'salvages', { shard })) {
          return refusal(`${peer} is salvaging it too. Try again on one node only`)
        }
        await exchange.exchange(peer, [group], () => fetched.add(peer))
      }
      const left = this.#allReplicasOrThrow(group).filter(peer => !fetched.has(peer))
      if (left.length > 0) return refusal(`${left.join(', ')} may have more of its data. Try again`)
    } catch (error) {
      if (error instanceof TypeError) throw error
      return refusal(messageOf(error))
    }
    const result = shards.salvage(shard, remains)
    if (result.outcome === 'refused') return refusal(`it cannot be merged: ${result.reason}`)
    if (result.outcome === 'gap') return refusal('it moved during the salvage. Try again')
    if (result.outcome === 'known') return { entries: 0 }
    const replicas = [...fetched]
    const have = await Promise.all(
      replicas.map(peer => this.#propagate(shard, peer).catch(() => false))
    )
    const unconfirmed = replicas.filter((_, i) => have[i] !== true)
    return { entries: result.entries, ...unconfirmed.length === 0 ? {} : { unconfirmed } }
  }

  /** Has a replica fetch the salvaged shard now. @returns whether it has the shard */
  async #propagate (shard: number, peer: string): Promise<boolean> {
    const { ports: { clock, timers }, timing, self } = this.#context
    const { shards, client } = this.#parts
    const known = encodeStateVector(shards.known(shard))
    const endMs = clock.monotonicMs() + timing.requestTimeoutMs
    while (!this.#closed && clock.monotonicMs() < endMs) {
      const { lacking } = await client.ask(client.incarnationOf(peer), 'takes', {
        from: self.id,
        shards: [[shard, known]]
      })
      if (lacking.length === 0) return true
      await pause(timers, gapTimeoutMs(timing))
    }
    return false
  }

  /** Whether this node is about to give up clocks of the shard. */
  salvages (shard: number): boolean {
    return this.#shard === shard
  }

  /**
   * The other nodes that hold a group.
   * @throws UnavailableError unless the group is ready here and no store is offline
   */
  #allReplicasOrThrow (group: number): string[] {
    const { held, peers, roster } = this.#parts
    this.#assertOpen()
    const phase = held.phase(group) ?? 'not held'
    if (phase !== 'ready') {
      throw new UnavailableError(`its placement group is ${phase} on this node`)
    }
    // Any offline store counts: a node that has handed the group over may still have it on disk.
    const away = roster.absent.map(({ node }) => node).join(', ')
    if (away !== '') {
      throw new UnavailableError(
        `${away} may have an intact replica. Start that node, or give up its data with ` +
          'millpond forget'
      )
    }
    return peers.all().filter(peer => peers.groupAt(peer, group) !== undefined).map(({ id }) => id)
  }

  #assertOpen (): void {
    if (this.#closed) throw new ClosedError('node')
  }

  close (): void {
    this.#closed = true
  }
}

/**
 * A blob of the shard or of a parent. `shift` maps a parent's incarnations to those in the shard.
 */
type RoutedBlob = IntactBlob & { readonly shift: number }

/**
 * The intact blobs of each shard, including those of its parents. Blobs from before the last
 * damaged snapshot are left out, because they may have records that were deleted.
 */
async function intactBlobsOf (
  store: Store,
  topology: Topology
): Promise<Map<number, RoutedBlob[]>> {
  const byShard = new Map<number, RoutedBlob[]>()
  for (let after: number | null = 0; after !== null && store.quarantined !== undefined;) {
    const { blobs, next } = await store.quarantined(after)
    for (const blob of blobs) {
      for (const [child, shift] of topology.generations.routesOf(blob.shard)) {
        let earlier = byShard.get(child) ?? []
        if (blob.kind === 'snapshot') {
          const ended = [blob.shard, ...topology.ancestorsOf(blob.shard)]
          earlier = earlier.filter(it => !ended.includes(it.shard))
        } else earlier.push({ ...blob, shift })
        if (earlier.length > 0) byShard.set(child, earlier)
        else byShard.delete(child)
      }
    }
    after = next
  }
  return byShard
}
