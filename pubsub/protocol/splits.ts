/**
 * Helpers for requests that race with a split or merge (SPEC R66). A reader and a node normally
 * disagree about the shards for one heartbeat. The reader retries once both use the same topology.
 */
import { MillpondError, UnavailableError } from '../../engine/errors.js'
import type { Topology } from '../../engine/topology/topology.js'

/**
 * These requests stay valid across a split. They name keys or slices, or carry cursors that the
 * node passes on to the child shards.
 */
const VALID_ACROSS_SPLITS: ReadonlySet<string> = new Set(['getAfter', 'standing', 'commit', 'beat',
  'held', 'groups', 'pause', 'paused'])

export function isValidAcrossSplits (op: string): boolean {
  return VALID_ACROSS_SPLITS.has(op)
}

export function splitDuringCall (cache: string): UnavailableError {
  return new UnavailableError(
    `the shards of ${cache} were split or merged during the call. Try again`
  )
}

/**
 * Fails if the topology has reverted, for work that has already dropped the numbers of the parents.
 * @param before the history that the work has followed
 * @throws UnavailableError
 */
export function assertNotReverted ({ history }: Topology, before: string): void {
  if (!history.startsWith(before)) throw topologyReverted()
}

export function topologyReverted (): UnavailableError {
  return new UnavailableError(
    'the reachable nodes have not applied a split or merge that this call has already seen. ' +
      'Start the call again'
  )
}

/** Where a walk through the keys of shards continues: in this shard, after this key. */
export interface WalkPosition {
  readonly shard: number
  readonly after: string | null
  /** The position in a parent shard. Its remaining child shards continue after the same key. */
  readonly parent?: WalkPosition
}

/** Translates a position to the current shards. */
export function positionNow (position: WalkPosition, topology: Topology): WalkPosition {
  if (!topology.isParent(position.shard)) return position
  const child = topology.childrenOf(position.shard)[0] as number
  return positionOf(child, { shard: child, after: null, parent: position }, topology)
}

/** The first position in a shard, for a walk that comes from the position `from`. */
export function positionOf (shard: number, from: WalkPosition, topology: Topology): WalkPosition {
  let { parent } = from
  while (parent && !topology.ancestorsOf(shard).includes(parent.shard)) parent = parent.parent
  if (parent === undefined) return { shard, after: null }
  // A merged shard also has the keys of a sibling. It is read from its start, and `wasReturned`
  // drops the duplicates.
  const isMerged = topology.generations.isMergedSince(parent.shard)
  return { shard, after: isMerged ? null : parent.after, parent }
}

/** Whether the walk had already passed this key before the shards changed. */
export function wasReturned (key: string, { parent }: WalkPosition, topology: Topology): boolean {
  if (parent === undefined) return false
  const { generations } = topology
  const then = generations.shardAfter(generations.ageOf(parent.shard), key)
  return then < parent.shard ||
    (then === parent.shard && parent.after !== null && key <= parent.after) ||
    wasReturned(key, parent, topology)
}

/** Runs work that depends on shard numbers, and repeats it if the topology changes meanwhile. */
export async function withSameShards<T> (
  router: { readonly topology: Topology },
  work: () => Promise<T>
): Promise<T> {
  for (;;) {
    const { topology } = router
    const done = await unlessSplit(router, topology, work().then(value => ({ value })))
    if (done !== undefined && router.topology === topology) return done.value
  }
}

/**
 * @returns undefined if the request failed as unavailable and the reader's topology has changed
 *   since
 */
export async function unlessSplit<T> (
  router: { readonly topology: Topology },
  asked: Topology,
  reply: Promise<T>
): Promise<T | undefined> {
  try {
    return await reply
  } catch (error) {
    const isOutdated = error instanceof MillpondError && error.code === 'UNAVAILABLE' &&
      router.topology !== asked
    if (!isOutdated) throw error
    return undefined
  }
}
