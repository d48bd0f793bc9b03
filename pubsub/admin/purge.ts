/**
 * A purge makes all nodes of a cache remove deleted data from their files (SPEC I16). The nodes
 * compact their shards at the same time. They then rewrite their files one after the other, because
 * a node can store nothing during a rewrite.
 */
import { pause } from '../../engine/base/pause.js'
import { unlessAborted } from '../../engine/calls/call.js'
import type { Ports } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ErasureStatus } from '../../replication/upkeep/erasure.js'
import { isRetryable, type RequestClient } from '../requests/ask/request-client.js'

const MAX_ROUNDS_MISSED = 10

export interface PurgeOptions {
  /**
   * Stops waiting for consumer groups that have not committed past a delete. They are reset.
   * Default: false.
   */
  readonly force?: boolean
  /** Called about twice a second. */
  readonly onProgress?: (progress: PurgeProgress) => void
  /** Ends the purge with AbortedError. It has no timeout. */
  readonly signal?: AbortSignal
}

/** What a purge is waiting for. */
export interface PurgeProgress {
  /** Nodes that have not rewritten their files yet. */
  readonly nodes: readonly string[]
  /** Those of them that do not answer. */
  readonly silentNodes: readonly string[]
  /** Consumer groups that have not committed past a delete. */
  readonly groups: readonly string[]
  /** The nodes of stores that are away. They have to return, or be given up with `forget`. */
  readonly stores: readonly string[]
  /**
   * Copies of shards that wait for a move, a split, another replica or region. A removal from a set
   * also stays for 11 minutes if the element was added with an `id`.
   */
  readonly otherShards: number
}

export interface PurgeContext {
  readonly requests: RequestClient
  readonly ports: Pick<Ports, 'timers' | 'random'>
  /** The nodes that run the cache now. @throws UnavailableError if there is none */
  readonly nodes: () => readonly string[]
}

/** @throws AbortedError, ClosedError, UnavailableError; RemoteError if a store fails */
export async function purge (
  { requests, ports: { timers, random }, nodes }: PurgeContext,
  cache: string,
  { force = false, onProgress, signal }: PurgeOptions
): Promise<void> {
  const id = random.uint32()
  const pending = new Map<string, number>()
  for (let rewriting: string | undefined;;) {
    const ask = async (node: string): Promise<[string, ErasureStatus | undefined]> => {
      const request = { cache, id, force, mayRewrite: node === rewriting }
      try {
        return [node,
          await requests.ask(node, 'purge', request, requests.begin({ ...signal && { signal } }))]
      } catch (error) {
        if (!isRetryable(error) || error.code === 'STORE') throw error
        return [node, undefined]
      }
    }
    const inView = pending.size === 0 ? nodes() : nodesIfAny(nodes)
    const answers = await Promise.all([...new Set([...inView, ...pending.keys()])].sort().map(ask))
    const progress = progressOf(answers)
    // A node that has left stays on the list until the others report its store as away.
    for (const [node, status] of answers) {
      const missed = inView.includes(node) || inView.length === 0 ? 0 : (pending.get(node) ?? 0) + 1
      if (status?.stage === 'erased' || missed > MAX_ROUNDS_MISSED) pending.delete(node)
      else pending.set(node, missed)
    }
    if (progress.nodes.length + progress.stores.length === 0) return
    onProgress?.(progress)
    const mayRewrite = progress.stores.length === 0 &&
      answers.every(([, status]) => status !== undefined && status.stage !== 'compacting')
    rewriting = mayRewrite ? progress.nodes[0] : undefined
    await unlessAborted(pause(timers, intervals.purgePollMs), signal, 'maybe')
  }
}

/**
 * Tolerates an empty view: the only node of a cluster is unreachable while it rewrites a large
 * store.
 */
function nodesIfAny (nodes: PurgeContext['nodes']): readonly string[] {
  try {
    return nodes()
  } catch (error) {
    if (!isRetryable(error)) throw error
    return []
  }
}

function progressOf (answers: ReadonlyArray<[string, ErasureStatus | undefined]>): PurgeProgress {
  const statuses = answers.flatMap(([, status]) => status ?? [])
  return {
    nodes: answers.filter(([, status]) => status?.stage !== 'erased').map(([node]) => node),
    silentNodes: answers.filter(([, status]) => status === undefined).map(([node]) => node),
    groups: [...new Set(statuses.flatMap(({ groups }) => groups))].sort(),
    stores: [...new Set(statuses.flatMap(({ stores }) => stores))].sort(),
    otherShards: statuses.reduce((sum, { otherShards }) => sum + otherShards, 0)
  }
}
