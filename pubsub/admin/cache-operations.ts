/**
 * Administrative operations that involve all nodes of a cache: splitting or merging its shards
 * (SPEC R61, R69), and purging deleted data from the nodes' files (SPEC I16).
 */
import { abortedBy, asPartialFailure, unlessAborted, type Call } from '../../engine/async/call.js'
import { pause } from '../../engine/async/timers.js'
import { MillpondError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { Ports, Timers } from '../../engine/ports.js'
import type { ErasureStatus } from '../../replication/maintenance/tombstone-gc.js'
import { isRetryable, readRetryMs, WITH_FALLBACK,
  type RequestClient } from '../client/request-client.js'
import type { RequestBody } from '../protocol/requests.js'

const MERGE_STARTED = 'the merge has started'

export interface ShardChange {
  readonly how: 'split' | 'merge'
  readonly asked: RequestBody<'split'>
  /** The nodes that run the cache, in order of preference. Never empty. */
  readonly nodes: ReadonlyArray<{ readonly id: string }>
}

/**
 * @throws the errors of RequestClient.ask; UnavailableError if a node may lack capacity (nothing
 *   has changed then)
 */
export async function changeShards (
  requests: RequestClient,
  timers: Timers,
  change: ShardChange,
  call: Call
): Promise<void> {
  const node = await nodeToAsk(requests, change, call)
  let awaited = await requests.ask(node, change.how, change.asked, call)
  for (let round = 1; awaited.length > 0; round++) {
    await unlessAborted(pause(timers, readRetryMs(round)), call.signal, 'maybe')
    const what =
      `${MERGE_STARTED}, and node ${node} will carry it out when it has the agreement of ` +
      awaited.join(', ')
    awaited = await requests.ask(node, change.how, change.asked, call).catch((error: unknown) => {
      if (error instanceof TimeoutError) throw new TimeoutError(what, call.timeoutMs)
      throw error instanceof MillpondError ? asPartialFailure(error, MERGE_STARTED) : error
    })
  }
}

/**
 * Picks a node that has applied every earlier split and merge. A node that missed one could already
 * have the requested shard count, and would report the work as done.
 */
async function nodeToAsk (
  requests: RequestClient,
  { asked, nodes }: ShardChange,
  call: Call
): Promise<string> {
  // A node that does not answer is treated like one that is offline.
  const ids = nodes.map(({ id }) => id)
  const answers = await Promise.all(
    ids.map(id =>
      requests.ask<'outlook'>(id, 'outlook', asked, call, WITH_FALLBACK)
        .then(outlook => [{ id, ...outlook }], () => [])
    )
  )
  // An abort fails the requests too, and must not be mistaken for silent nodes.
  if (call.signal?.aborted === true) throw abortedBy(call.signal, 'no')
  const most = Math.max(...answers.flat().map(({ changes }) => changes))
  const latest = answers.flat().filter(({ changes }) => changes === most)
  const full = latest.find(({ lack }) => lack !== null)
  if (full !== undefined) throw new UnavailableError(`on node ${full.id}, ${full.lack}`)
  // An unchecked node that lacks capacity would return with writes that its peers wait for and
  // cannot fetch.
  const silent = ids.filter((_, at) => answers[at]?.length === 0)
  const [unasked] = [...silent, ...latest.flatMap(({ away }) => away)]
  if (unasked !== undefined && latest.some(({ isLarge }) => isLarge)) {
    throw new UnavailableError(
      `cannot check whether node ${unasked} has enough memory to split or merge the large ` +
        `shards of ${asked.cache}. Try again when it is back, or after millpond forget has ` +
        'removed it'
    )
  }
  return (latest[0] ?? nodes[0])?.id as string
}

/*
 * A purge makes all nodes of a cache remove deleted data from their files (SPEC I16). The nodes
 * compact their shards at the same time. They then rewrite their files one after the other, because
 * a node can store nothing during a rewrite.
 */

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

/** The time between two requests of `purge`. Each lets a node retry its waiting shards. */
const PURGE_POLL_MS = 500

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
    await unlessAborted(pause(timers, PURGE_POLL_MS), signal, 'maybe')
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
