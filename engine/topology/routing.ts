/**
 * The arithmetic that maps a key to a shard, and a shard to a placement group. These functions are
 * pure and must never change, because a change would move data. They are private to this folder:
 * other code uses a Topology.
 *
 * Keys that share a `{tag}` land in one shard, so that related records can be scanned together. As
 * in Redis Cluster, only the part between the first '{' and the next '}' is hashed, if it is not
 * empty.
 */
import { hash32 } from '../base/hash.js'

/** The part of the key that decides its shard. */
export function routingPart (key: string): string {
  const open = key.indexOf('{')
  if (open === -1) return key
  const close = key.indexOf('}', open + 1)
  return close <= open + 1 ? key : key.slice(open + 1, close)
}

/** The routing hash of a key, which determines its shard for any number of shards. */
export function routeOf (key: string): number {
  return hash32(routingPart(key))
}

/** The shard of a key, in [0, shards). */
export function shardOf (key: string, shards: number): number {
  return routeOf(key) % shards
}

/**
 * The index of a key's shard within its generation, after `splits` splits. Each split uses the next
 * bit of the part of the hash that shardOf leaves unused.
 */
export function pathOf (key: string, first: number, splits: number): number {
  return pathOfRoute(routeOf(key), first, splits)
}

export function pathOfRoute (route: number, first: number, splits: number): number {
  const bits = Math.floor(route / first)
  let place = route % first
  for (let split = 0; split < splits; split++) place = place * 2 + (bits >>> split & 1)
  return place
}

/** The placement group of a shard, in [0, groups): the unit of placement and of batches. */
export function groupOf (shard: number, groups: number): number {
  return shard % groups
}

/** The shards of a placement group, ascending. */
export function shardsOfGroup (group: number, shards: number, groups: number): number[] {
  const members = []
  for (let shard = group; shard < shards; shard += groups) members.push(shard)
  return members
}
