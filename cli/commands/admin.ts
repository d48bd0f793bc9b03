/**
 * The commands that change a running cluster: `drain` (SPEC R45), `replicas`, `split`, `merge`,
 * `purge` and `forget`.
 *
 * For the first four, the nodes do the work, and the command only requests it and polls the
 * progress. The work continues if the command is interrupted, and the command can be run again.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondClient } from '../../node/client.js'
import type { PurgeProgress } from '../../pubsub/admin/cache-operations.js'
import type { PlaceChange } from '../../pubsub/protocol/requests.js'
import type { NodeStatus } from '../../pubsub/protocol/status.js'
import { askMembers, withClient, type CacheFlags, type ClusterFlags } from '../client.js'
import { CommandError, EXIT, failureOf } from '../failure.js'
import { writeNdjson } from '../output.js'

/* The reasons why a change to a running cluster has to wait or is refused. */

/** These commands poll every second, and need no fresh count of the records. */
const POLL_OPTIONS = { maxCountAgeMs: intervals.liveCountAgeMs }

/** @returns a function that writes to stderr each reason that it has not been given before */
export function printEachOnce (): (reasons: readonly string[]) => void {
  const printed = new Set<string>()
  return reasons => {
    for (const reason of reasons) {
      if (!printed.has(reason)) process.stderr.write(`millpond: ${reason}\n`)
      printed.add(reason)
    }
  }
}

/** Explains why a node still keeps placement groups, or why their new owners are not ready. */
export function reasonsToWait (status: NodeStatus, all: readonly NodeStatus[]): string[] {
  return Object.entries(status.caches).flatMap(([cache, { held, scrub }]) => [
    ...scrub.keptBackGroups === undefined ? [] : [
      `${status.node} keeps placement groups of ${cache} whose replicas had different ` +
      'contents, until its scrub finds them equal'
    ],
    ...all.filter(({ node }) => held.some(({ owners }) => owners.includes(node))).flatMap(owner => {
      const { isStoreFailing, waitsFor = [] } = owner.caches[cache] ?? {}
      return isStoreFailing === true ? `${owner.node} cannot write its store of ${cache}` : waitsFor
    })
  ])
}

/** Explains why a node still keeps parent shards after a split or a merge. */
export function reshardingObstacles (node: string, status: NodeStatus['caches'][string]): string[] {
  if (status.isStoreFailing === true) return [`${node} cannot write its store`]
  if (status.parentsKeptFor === undefined) return []
  // Under write load the byte count differs on each attempt, and would be printed as a new reason
  // each time.
  return [
    `${node} cannot replace an old shard: ` +
    status.parentsKeptFor.replace(/need \d+ bytes of/, 'need more')
  ]
}

/**
 * A handover compares writes, not contents, so it could delete the only correct copy of a record.
 * @throws CommandError if the node's scrub has found a difference that is not yet repaired
 */
export function assertScrubIsClean ({ node, caches }: NodeStatus, step = 'a drain'): void {
  const cache = Object.keys(caches).find(name => (caches[name]?.scrub?.differingShards ?? 0) > 0)
  if (cache === undefined) return
  throw new CommandError(
    EXIT.no,
    `${node} has shards of ${cache} whose replicas differ, and ${step} could delete the ` +
      'correct records. Nothing was changed. Repair the replicas first (see docs/failures.md)'
  )
}

export interface DrainFlags extends ClusterFlags {
  readonly undo?: boolean
}

export async function runDrain (node: string, flags: DrainFlags): Promise<number> {
  await withClient(flags, async client => {
    if (flags.undo !== true) {
      // if the node is unreachable, this fails with a list of the nodes
      await placeAt(client, node, {})
      assertScrubIsClean(await client.statusOf(node, POLL_OPTIONS))
    }
    const place = await placeAt(client, node, { isDrained: flags.undo !== true })
    if (!place.isDrained) return await writeNdjson([place])
    try {
      assertIsRemovable(
        await untilEmpty(client, node),
        (await askMembers(client, POLL_OPTIONS)).nodes
      )
    } catch (error) {
      throw withDrainState(error, node)
    }
  })
  return EXIT.ok
}

class DrainUndone extends CommandError {}

/** A command that fails does not undo the drain, and its message has to say so. */
function withDrainState (error: unknown, node: string): unknown {
  const { line, status } = failureOf(error)
  if (error instanceof DrainUndone || status === EXIT.internal) return error
  return new CommandError(
    status,
    `${line}. ${node} stays drained until you run millpond drain ${node} --undo`,
    error
  )
}

/** The default refresh interval of `top` and `status --watch`. */
export const LIVE_VIEW_MS = 1000

async function untilEmpty (client: MillpondClient, node: string): Promise<NodeStatus> {
  let lastLine = ''
  let printedMs = 0
  const printReasons = printEachOnce()
  for (;; await sleep(LIVE_VIEW_MS)) {
    const status = await client.statusOf(node, POLL_OPTIONS)
    const groupsLeft = groupsLeftAt(status)
    const line = JSON.stringify(groupsLeft)
    if (line !== lastLine) {
      await writeNdjson([{ node, groupsLeft }])
      lastLine = line
      printedMs = performance.now()
    } else if (performance.now() - printedMs > client.timing.failureTimeoutMs) {
      // A new owner may be waiting for a store that only an operator can bring back or forget.
      printReasons(reasonsToWait(status, (await askMembers(client, POLL_OPTIONS)).nodes))
      printedMs = performance.now()
    }
    if (Object.values(groupsLeft).every(groups => groups === 0)) return status
  }
}

/**
 * After exit status 0, an operator removes the disks of this node and of nodes drained earlier.
 * @throws CommandError if that could lose data, although the node holds no placement group
 */
function assertIsRemovable (
  { node, caches, shelved }: NodeStatus,
  all: readonly NodeStatus[]
): void {
  if (shelved !== undefined) {
    throw new CommandError(
      EXIT.no,
      `${node} has files of caches that it does not run, and these were not moved: ` +
        `${shelved.join(', ')}. Start it with them and drain it again, unless they are not needed`
    )
  }
  for (const { node: other, caches: theirs } of all.filter(({ isDrained }) => isDrained === true)) {
    const cache = Object.keys(caches).find(name =>
      theirs[name]?.held.some(({ owners }) => owners.includes(other))
    )
    if (cache === undefined) continue
    throw new CommandError(
      EXIT.no,
      `${other} is drained but must keep placement groups of ${cache}, because too few other ` +
        'nodes can take them. Start another node'
    )
  }
}

export async function placeAt (client: MillpondClient, node: string, change: PlaceChange) {
  // The client may not have discovered every node yet.
  if (!client.nodes.includes(node)) await sleep(client.timing.heartbeatMs)
  if (client.nodes.includes(node)) return { node, ...await client.place(node, change) }
  const there = client.nodes.join(', ')
  throw new CommandError(
    EXIT.no,
    `no node named ${JSON.stringify(node)} is reachable; the nodes are ${there}`
  )
}

/**
 * Counts the placement groups that the node still holds, by cache.
 * @throws CommandError if waiting will not help
 */
export function groupsLeftAt ({ node, isDrained, caches }: NodeStatus): Record<string, number> {
  if (isDrained !== true) {
    throw new DrainUndone(
      EXIT.no,
      `${node} is no longer drained. The drain was undone, or the node restarted without a ` +
        'data directory'
    )
  }
  return Object.fromEntries(
    Object.entries(caches).map(([cache, { held, replicas }]) => {
      const kept = held.filter(({ owners }) => owners.includes(node)).length
      if (kept === 0) return [cache, held.length]
      throw new CommandError(
        EXIT.no,
        `${node} keeps ${kept} placement groups of ${cache}, because ${replicas} replicas need ` +
          `${replicas} reachable nodes that are not drained. Start another node`
      )
    })
  )
}

/* `millpond replicas N` (SPEC R46). */

export interface ReplicasFlags extends ClusterFlags {
  readonly cache: string
}

export async function runReplicas (replicas: number, flags: ReplicasFlags): Promise<number> {
  const { cache } = flags
  await withClient(flags, async client => {
    for (const node of (await askMembers(client, POLL_OPTIONS)).nodes) {
      const status = node.caches[cache]
      if (status === undefined || status.replicas <= replicas) continue
      assertScrubIsClean({ ...node, caches: { [cache]: status } }, 'lowering the replicas')
    }
    await client.setReplicas(cache, replicas)
    await untilMoved(client, cache, replicas)
  })
  return EXIT.ok
}

async function untilMoved (client: MillpondClient, cache: string, replicas: number): Promise<void> {
  const { failureTimeoutMs } = client.timing
  const printReasons = printEachOnce()
  let last = -1
  let movedMs = performance.now()
  for (;; await sleep(LIVE_VIEW_MS)) {
    const { nodes: all, unanswered } = await askMembers(client, POLL_OPTIONS)
    const nodes = all.filter(({ caches }) => cache in caches)
    const groupsLeft = groupsToMove(nodes, cache, replicas)
    if (groupsLeft !== last) {
      await writeNdjson([{ cache, replicas, groupsLeft }])
      last = groupsLeft
      movedMs = performance.now()
    }
    if (unanswered.length === 0 && isChanged(nodes, cache, replicas)) return
    if (performance.now() - movedMs <= failureTimeoutMs) continue
    assertCanEnd(nodes, cache, replicas)
    printReasons([
      ...nodes.flatMap(node => reasonsToWait(node, nodes)),
      ...unanswered.map(({ node }) => `${node} does not answer`)
    ])
  }
}

/**
 * Whether each placement group has this many stored replicas. A ready replica may still have data
 * only in memory.
 */
export function isChanged (nodes: readonly NodeStatus[], cache: string, replicas: number): boolean {
  return groupsToMove(nodes, cache, replicas) === 0 &&
    nodes.every(({ caches }) => caches[cache]?.waitsFor === undefined)
}

/** Counts the placement groups that have another number of replicas, or one that is not ready. */
function groupsToMove (nodes: readonly NodeStatus[], cache: string, replicas: number) {
  const statuses = nodes.flatMap(({ caches }) => caches[cache] ?? [])
  const groups = statuses[0]?.groups ?? 1
  if (statuses.some(status => status.replicas !== replicas)) return groups
  const ready = new Array<number>(groups).fill(0)
  for (const { group, phase } of statuses.flatMap(({ held }) => held)) {
    ready[group] = (ready[group] ?? 0) + (phase === 'ready' ? 1 : Infinity)
  }
  return ready.filter(count => count !== replicas).length
}

/** @throws CommandError if waiting will not help */
function assertCanEnd (nodes: readonly NodeStatus[], cache: string, replicas: number): void {
  const counts = nodes.map(({ caches }) => caches[cache]?.replicas)
  if (nodes.length > 0 && !counts.includes(replicas)) {
    throw new CommandError(
      EXIT.no,
      `${cache} now has ${counts[0]} replicas, because another change overrode this one`
    )
  }
  if (nodes.length >= replicas) return
  throw new CommandError(
    EXIT.no,
    `${cache} needs ${replicas} replicas, but only ${nodes.length} nodes answer. Start more ` +
      'nodes'
  )
}

/*
 * `millpond split CACHE` and `millpond merge CACHE` (SPEC R69). `--to` is required, so that
 * repeating the command changes nothing.
 */

export interface ShardsFlags extends ClusterFlags {
  readonly to?: number
}

export async function runResharding (
  how: 'split' | 'merge',
  cache: string,
  flags: ShardsFlags
): Promise<number> {
  await withClient(flags, async client => {
    const wanted = flags.to
    if (wanted === undefined) {
      const { shards } = await progressOf(client, cache)
      throw new ConfigError(
        `--to is missing. Give the new number of shards: cache ${JSON.stringify(cache)} has ` +
          `${shards}, and a ${how} ${how === 'split' ? 'doubles' : 'halves'} them`
      )
    }
    await untilChanged(client, cache, wanted, () => client[how](cache, wanted))
  })
  return EXIT.ok
}

/** @throws CommandError if no node runs the cache */
async function progressOf (client: MillpondClient, cache: string) {
  const { nodes, unanswered } = await askMembers(client, POLL_OPTIONS)
  const all = nodes.flatMap(({ node, caches: { [cache]: it } }) => it ? [{ node, ...it }] : [])
  const [latest] = all.toSorted((a, b) => (b.history ?? '').length - (a.history ?? '').length)
  if (latest === undefined) {
    throw new CommandError(EXIT.no, `no reachable node runs cache ${JSON.stringify(cache)}`)
  }
  const waiting = all.filter(it => it.history !== latest.history || (it.parentsLeft ?? 0) > 0)
  const parentsLeft = all.reduce((sum, it) => sum + (it.parentsLeft ?? 0), 0)
  const away = all.flatMap(it => it.away ?? [])
  return {
    shards: latest.shards,
    waiting,
    parentsLeft,
    away,
    silent: unanswered.map(({ node }) => node)
  }
}

async function untilChanged (
  client: MillpondClient,
  cache: string,
  wanted: number,
  ask: () => Promise<void>
): Promise<void> {
  const printReasons = printEachOnce()
  let [last, isAsked] = ['', false]
  for (;; await sleep(LIVE_VIEW_MS)) {
    const { shards, waiting, parentsLeft, away, silent } = await progressOf(client, cache)
    printReasons([
      ...waiting.flatMap(it => reshardingObstacles(it.node, it)),
      ...away.map(node => `${node} is down, and will apply the change when it is back`),
      ...silent.map(node => `${node} does not answer`)
    ])
    if (shards === wanted) {
      const line = { cache, shards, nodesLeft: waiting.length + silent.length, parentsLeft }
      if (JSON.stringify(line) !== last) await writeNdjson([line])
      last = JSON.stringify(line)
      if (line.nodesLeft === 0) return
    } else if (!isAsked || silent.length === 0) {
      // Ask again: the node that took the request may have died before passing it on.
      await ask()
      isAsked = true
    }
  }
}

/* `millpond purge` (SPEC I16). It can be interrupted and run again. */

export interface PurgeFlags extends CacheFlags {
  readonly force?: boolean
}

export async function runPurge (flags: PurgeFlags): Promise<number> {
  const [{ cache, force = false }, printReasons] = [flags, printEachOnce()]
  await withClient(
    flags,
    client =>
      client.purge(cache, { force, onProgress: progress => printReasons(reasonsIn(progress)) })
  )
  await writeNdjson([{ cache, purged: true }])
  return EXIT.ok
}

function reasonsIn ({ groups, stores, silentNodes, otherShards }: PurgeProgress): string[] {
  const reasons = [
    ...groups.map(group =>
      `consumer group ${JSON.stringify(group)} to commit past the deletes. Run it, or pass ` +
      '--force to reset it'
    ),
    ...stores.map(node =>
      `the store of ${node}, which is away. Start that node, or destroy its disk and run ` +
      `millpond forget ${node}`
    ),
    ...silentNodes.map(node => `${node}, which does not answer`),
    ...otherShards === 0 || stores.length > 0
      ? []
      : [
        'shards that are moving, deletes that another replica or region lacks, or recent ' +
        'operations on sets, counters or sequenced fields, which can take 11 minutes'
      ]
  ]
  return reasons.map(reason => `waiting for ${reason}`)
}

/*
 * `millpond forget STORE` declares that a store will not come back. Placement groups that wait for
 * it start without it, and data that only it had is lost. If the store returns anyway, it is merged
 * and counts again. For a running node with a damaged store, the command accepts the loss of the
 * damaged records.
 */

export async function runForget (store: string, flags: ClusterFlags): Promise<number> {
  const given = await withClient(flags, async client => {
    await sleep(client.timing.heartbeatMs) // the client may not have discovered every node yet
    const { nodes, unanswered } = await askMembers(client)
    const undiscovered = [...nodes, ...unanswered].find(({ node }) => !client.nodes.includes(node))
    if (undiscovered === undefined) return await client.forget(store)
    throw new CommandError(
      EXIT.no,
      `other nodes know of ${undiscovered.node}, but this command has had no heartbeat from it. ` +
        'Try again'
    )
  })
  if (given.length === 0) {
    throw new CommandError(
      EXIT.no,
      `no node of cluster ${flags.cluster} is waiting for a store or node named ` +
        JSON.stringify(store)
    )
  }
  await writeNdjson(given.map(({ cache, id, node }) => ({ cache, id, node })))
  return EXIT.ok
}
