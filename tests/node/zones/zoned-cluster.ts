/**
 * A cluster over zones and hosts that counts who asks whom. A name says where its process runs:
 * `a1` is on host `a1` of zone `a`, and `a1x` is another process on that host.
 */
import type { ExecutionContext } from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import type { Messenger } from '../../../replication/transport/messenger.js'
import { BYTES_OF } from '../../../replication/peers/peer-protocol.js'
import { decodeRoundAnswer } from '../../../replication/groups/sketches.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

/** Of the value of each record that `write` makes: the rest of a diff is little beside it. */
export const VALUE_BYTES = 500

export const SIX = ['a1', 'a2', 'b1', 'b2', 'c1', 'c2']

export const placeOf = (name: string) => ({ zone: name.slice(0, 1), host: name.slice(0, 2) })

export interface Fetch {
  readonly by: string
  readonly from: string
  readonly op: string
  readonly bytes: number
}

function bytesIn (value: unknown): number {
  if (value instanceof Uint8Array) return value.length
  if (typeof value !== 'object' || value === null) return 0
  return Object.values(value).reduce((sum: number, part) => sum + bytesIn(part), 0)
}

/** The answer of a round has the diff where one shard differs. Its sketch does not count. */
function diffBytesIn (op: string, answer: unknown): number {
  if (op !== 'round') return Object.hasOwn(BYTES_OF, op) ? bytesIn(answer) : 0
  const { finding } = decodeRoundAnswer(answer as Uint8Array)
  return finding.kind === 'one' ? finding.update.length : 0
}

export class ZonedCluster extends Cluster {
  /** The answers with batches, diffs or blocks that nodes have got from each other. */
  readonly fetches: Fetch[] = []
  /** All requests, answered or not. */
  readonly requests: Array<Omit<Fetch, 'bytes'>> = []
  #writes = 0

  constructor (t: ExecutionContext, options: ClusterOptions) {
    super(t, options)
    this.onInside = ({ messenger }, by) => this.#count(messenger, by)
  }

  #count (messenger: Messenger, by: string): void {
    const request = messenger.request.bind(messenger)
    messenger.request = async (subject, question, waitMs, kind) => {
      const op = (question as { op?: string } | null)?.op ?? ''
      const asked = { by, from: kind.node ?? '', op }
      this.requests.push(asked)
      const answer = await request(subject, question, waitMs, kind)
      const bytes = diffBytesIn(op, answer)
      if (bytes > 0) this.fetches.push({ ...asked, bytes })
      return answer
    }
  }

  override async start (...names: string[]): Promise<void> {
    await Promise.all(names.map(name => this.startNode(name, placeOf(name))))
  }

  /** Looks ten times a second: a look after each message would take most of a test's time. */
  override async untilSettled (limitMs = 60_000): Promise<void> {
    for (let ms = 0; ms < limitMs && !this.settled; ms += 100) await this.time.advance(100)
    await super.untilSettled(0)
  }

  /** By node, how often a process has asked it this since the last call. */
  asked (by: string, op: string): Record<string, number> {
    const counts: Record<string, number> = {}
    for (const each of this.requests.splice(0)) {
      if (each.by === by && each.op === op) counts[each.from] = (counts[each.from] ?? 0) + 1
    }
    return counts
  }

  /** The bytes of the values of these records, once for each of these nodes that holds them. */
  bytesAt (nodes: readonly string[], keys: readonly string[]): number {
    const { replicator } = this.insides.get(nodes[0] ?? '')?.replicas.get(CACHE) ?? {}
    const groups = keys.map(key => replicator?.topology.groupOfKey(key))
    const held = nodes.flatMap(node => this.node(node).status().caches[CACHE]?.held ?? [])
    return held.flatMap(({ group }) => groups.filter(each => each === group)).length * VALUE_BYTES
  }

  fetchedBytes (counts: (fetch: Fetch) => boolean = () => true): number {
    return this.fetches.filter(counts).reduce((sum, { bytes }) => sum + bytes, 0)
  }

  /** Gives each of the records a value that it has not had before. */
  async write (cache: Cache, keys: readonly string[]): Promise<void> {
    const puts = keys.map(key =>
      cache.put(key, { value: String(++this.#writes).padEnd(VALUE_BYTES, '.') })
    )
    await this.time.wait(Promise.all(puts), 'the writes')
  }
}

/** A smaller answer is only a frame. */
export const hasRecords = ({ bytes }: Fetch): boolean => bytes >= VALUE_BYTES

export const crossesZones = (it: Fetch): boolean => hasRecords(it) && it.by[0] !== it.from[0]

export const keysOf = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, i) => `k${from + i}`)

export async function startZones (
  t: ExecutionContext,
  names: readonly string[],
  options: ClusterOptions
): Promise<ZonedCluster> {
  const cluster = new ZonedCluster(t, options)
  await cluster.start(...names)
  await cluster.untilSettled()
  return cluster
}
