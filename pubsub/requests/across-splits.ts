/**
 * Requests while a reader and a node have not made the same splits (SPEC R66). That lasts for a
 * heartbeat as a rule. The reader asks again once both go by the same shards.
 */
import { MillpondError, UnavailableError } from '../../engine/errors.js'
import type { Topology } from '../../engine/topology/topology.js'

/** These name keys or slices, or have cursors that a node gives to the heirs of their shards. */
const OUTLASTING: ReadonlySet<string> = new Set(['getAfter', 'standing', 'commit', 'beat', 'held',
  'groups', 'pause', 'paused'])

export function outlastsSplits (op: string): boolean {
  return OUTLASTING.has(op)
}

export function splitMeanwhile (cache: string): UnavailableError {
  return new UnavailableError(
    `the shards of ${cache} were split or merged during the call. Try again`
  )
}

/**
 * For work that has given up the numbers of parents, and so cannot go on under them.
 * @param before the history that it has followed. @throws UnavailableError
 */
export function assertNotBack ({ history }: Topology, before: string): void {
  if (!history.startsWith(before)) throw wentBack()
}

export function wentBack (): UnavailableError {
  return new UnavailableError(
    'the reachable nodes have not applied a split or merge that this call has already seen. ' +
      'Start the call again'
  )
}

/** Where a walk through the keys of shards goes on: with this shard, above this key. */
export interface WalkPosition {
  readonly shard: number
  readonly after: string | null
  /** Where it stood in a parent. The later heirs of that go on above the same key. */
  readonly parent?: WalkPosition
}

/** The same position among the shards that there are now. */
export function positionNow (position: WalkPosition, topology: Topology): WalkPosition {
  if (!topology.isParent(position.shard)) return position
  const heir = topology.heirsOf(position.shard)[0] as number
  return positionOf(heir, { shard: heir, after: null, parent: position }, topology)
}

/** The beginning of a shard, for a walk that comes from this position. */
export function positionOf (shard: number, from: WalkPosition, topology: Topology): WalkPosition {
  let { parent } = from
  while (parent && !topology.ancestorsOf(shard).includes(parent.shard)) parent = parent.parent
  if (parent === undefined) return { shard, after: null }
  // A merged shard has keys of a sibling too. It is read from its start, and `isGiven` sorts out.
  const isMerged = topology.generations.isMergedSince(parent.shard)
  return { shard, after: isMerged ? null : parent.after, parent }
}

/** Whether a walk had passed a key before its shards changed. */
export function isGiven (key: string, { parent }: WalkPosition, topology: Topology): boolean {
  if (parent === undefined) return false
  const { generations } = topology
  const then = generations.shardAfter(generations.ageOf(parent.shard), key)
  return then < parent.shard ||
    (then === parent.shard && parent.after !== null && key <= parent.after) ||
    isGiven(key, parent, topology)
}

/** Does work with maps by shard again, where the shards have changed under it. */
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

/** @returns undefined where the reply has failed, and the reader goes by other shards by now */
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
