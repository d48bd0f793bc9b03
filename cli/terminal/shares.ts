/**
 * Estimates how much of a file or a cache a command has processed. The estimate is made along the
 * way, because counting rows or records first would take as long as the work itself.
 */
import { fstatSync, statSync } from 'node:fs'
import { Topology } from '../../engine/topology/topology.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondClient } from '../../node/client.js'
import { startProgress, type Progress } from './progress.js'

export interface FileShare {
  /** Takes the number of bytes that were read so far, before any gunzip. */
  readonly onBytes: (bytes: number) => void
  /** Undefined for a pipe. */
  readonly share: () => number | undefined
}

/** @param file a path, or '-' for standard input */
export function shareOfFile (file: string): FileShare {
  const size = sizeOfInput(file)
  let read = 0
  return {
    onBytes: bytes => {
      read = bytes
    },
    share: () => size === 0 ? undefined : read / size
  }
}

function sizeOfInput (file: string): number {
  try {
    const stats = file === '-' ? fstatSync(0) : statSync(file)
    return stats.isFile() ? stats.size : 0
  } catch {
    return 0 // reading the file will report the error
  }
}

export interface CacheWalk {
  readonly label: string
  readonly cache: string
  /** An export goes shard by shard; a scan and a query go by placement groups. */
  readonly order: 'shards' | 'groups'
  /**
   * Whether results are printed as they arrive. A terminal that shows them needs no progress line.
   */
  readonly isPrinting: boolean
}

export interface WalkProgress extends Pick<Progress, 'stop'> {
  /** Counts one more record, which has this key. */
  passed(key: string): void
}

/**
 * Keys are spread evenly, so the position of the last key's shard gives the fraction that is done.
 */
export async function startWalkProgress (
  client: MillpondClient,
  { label, cache, order, isPrinting }: CacheWalk
): Promise<WalkProgress> {
  if (!process.stderr.isTTY || (isPrinting && process.stdout.isTTY)) {
    return { passed () {}, stop () {} }
  }
  const topology = await topologyOf(client, cache)
  const shareAt = topology && shareOfShards(topology, order)
  let last: string | undefined
  let count = 0
  const progress = startProgress({
    label,
    stream: process.stderr,
    share: () => last === undefined ? undefined : shareAt?.(last)
  })
  return {
    passed (key) {
      last = key
      progress.update(++count)
    },
    stop: () => progress.stop()
  }
}

export function shareOfShards (
  topology: Topology,
  order: CacheWalk['order']
): (key: string) => number {
  const shards = order === 'shards'
    ? [...topology.allShards()]
    : [...topology.allGroups()].flatMap(group => topology.shardsOf(group))
  const places = new Map(shards.map((shard, place) => [shard, place]))
  return key => (places.get(topology.shardOf(key)) ?? 0) / shards.length
}

/** Returns undefined if no node answers. The command then continues, and reports its own error. */
async function topologyOf (client: MillpondClient, cache: string): Promise<Topology | undefined> {
  const options = { maxCountAgeMs: intervals.liveCountAgeMs }
  return await Promise.any(client.nodes.map(async node => {
    const shape = (await client.statusOf(node, options)).caches[cache]
    if (shape === undefined) throw new Error(`${node} does not run ${cache}`)
    return new Topology(shape)
  })).catch(() => undefined)
}
