/**
 * The recent events of the cluster and of this node as sentences, and the progress of long
 * operations (SPEC W5).
 *
 * Each change of the cluster has its own entry, so that one incident never hides another. Events of
 * this node may come in floods. They have a separate bound, and an event that repeats within a
 * minute is counted in its first entry.
 */
import { errorCodeOf } from '../../engine/base/thrown.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { MERGE } from '../../engine/topology/topology.js'
import type { MillpondEvent } from '../../node/events.js'
import { levelOf } from '../../node/observe/logger.js'
import { WATCHING } from '../../pubsub/consumer/scope.js'
import { isInSync } from '../../replication/membership/phases.js'
import type { CacheView, ClusterView, LiveCluster, Operation, PresentNode,
  Severity } from './cluster-view.js'
import type { LiveCache } from './collectors.js'

/* Helpers for the wording of alerts and events. */

const LIST = new Intl.ListFormat('en')
const NUMBER = new Intl.NumberFormat('en')
const MAX_NAMES = 8

/** "a, b, and c", or the first names and how many more there are. */
export function listOfNames (names: readonly string[]): string {
  const more = names.length - MAX_NAMES
  return LIST.format(more > 0 ? [...names.slice(0, MAX_NAMES), `${more} more`] : names)
}

/** "node a", or "nodes a and b". */
export function named (noun: string, names: readonly string[]): string {
  return `${noun}${names.length === 1 ? '' : 's'} ${listOfNames(names)}`
}

/** "1 shard", or "1,024 shards". */
export function counted (count: number, noun: string): string {
  return `${NUMBER.format(count)} ${noun}${count === 1 ? '' : 's'}`
}

export function capitalized (text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/* The events of this node as sentences. They name nodes, caches and groups, and never a key. */

type Sentences = {
  readonly [Type in MillpondEvent['type']]?:
    | ((event: Extract<MillpondEvent, { type: Type }>) => string)
    | null
}

const code = (error: unknown): string => errorCodeOf(error) || 'see the log'

const TASKS: Partial<Record<string, string>> = {
  expiry: 'expire fields',
  tombstones: 'purge tombstones',
  roster: 'save its list of stores',
  groups: 'expire idle consumer groups',
  incarnations: 'compact old writers',
  scrub: 'compare replicas',
  split: 'split or merge a shard'
}

/** Null for an event that is logged as a change of the cluster. */
const SENTENCES: Sentences = {
  connection: null,
  'member-left': null,
  'store-commit-failed': null,
  'store-recovered': null,
  'data-lost': it => `Cache ${it.cache} went on without the data of ${named('node', it.nodes)}`,
  'tombstones-damaged': it => `This node found damaged deletes in its store of ${it.cache}`,
  'shard-damaged': it => `This node found damage in its store of ${it.cache}`,
  'store-damaged': it =>
    `This node has to repair ${counted(it.groups.length, 'placement group')} of ${it.cache}`,
  'cold-work-failed': it =>
    `This node could not load or evict a shard of ${it.cache} (${code(it.error)})`,
  'scrub-differs': it => `The scrub found replicas of ${it.cache} that differ`,
  'scrub-repaired': it => `This node had wrong records of ${it.cache}, and repaired them`,
  'store-slow': it => `This node waited over a second for its disk (cache ${it.cache})`,
  'repair-failed': it =>
    `This node could not repair ${it.cache} with node ${it.node} (${code(it.error)})`,
  'write-failed': it => `A write of this node's program to ${it.cache} failed (${code(it.error)})`,
  'upkeep-failed': it =>
    `This node could not ${TASKS[it.work] ?? it.work} in ${it.cache} (${code(it.error)})`,
  'connection-problem': it => `NATS refused a login or permission of this node (${code(it.error)})`,
  'subscription-allowed': () => 'NATS allows a subscription again that it had refused',
  'waiting-for-nats': () => 'This node is waiting for NATS',
  'waiting-for-nodes': it => `The new cache ${it.cache} is waiting for more nodes`,
  'name-taken': () => 'Another process uses the name of this node',
  'name-lost': () => 'A newer process took the name of this node',
  'own-incarnation': () => 'Another process writes under the incarnation id of this node',
  'config-conflict': it => `Node ${it.node} runs ${it.cache} with other settings`,
  'clock-differs': it =>
    `The clock of this node is ${Math.round(Math.abs(it.aheadMs) / 1000)} s ${
      it.aheadMs > 0 ? 'ahead' : 'behind'
    }`,
  'clock-agrees': () => 'The clock of this node is right again',
  'clock-ahead': it => `Cache ${it.cache} received writes from a clock that is far ahead`,
  'timing-differs': () => 'The nodes have different heartbeat settings',
  'timing-agrees': () => 'All nodes have the same heartbeat settings again',
  'newer-release': it => `This node cannot read what a newer release wrote to ${it.cache}`,
  'drain-ended': it => `This node is stopping before it has handed over all of ${it.cache}`,
  'replicas-changed': it =>
    `Cache ${it.cache} went from ${it.before} to ${counted(it.replicas, 'replica')}`,
  'shard-large': it => `Cache ${it.cache} has very large shards, and should be split`,
  'shard-reset': it => `This node fetched a shard of ${it.cache} again in full`,
  'field-kind-conflict': it => `Writers use a field of ${it.cache} as two different kinds`,
  'update-refused': it => `This node refused an invalid update of ${it.cache}`,
  'message-refused': () => 'This node refused a message that it could not read',
  'region-link': it =>
    `The link of ${it.cache} to region ${it.region} is ${it.state === 'linked' ? 'up' : it.state}`,
  'region-failed': it =>
    `This node could not fetch ${it.cache} from region ${it.region} (${code(it.error)})`,
  'consumer-group-expired': it =>
    `The idle consumer group ${it.consumerGroup} of ${it.cache} expired`
}

/** @returns undefined for routine events, which appear only in the node's log */
function sentenceOf (event: MillpondEvent): string | undefined {
  const sentence = SENTENCES[event.type] as ((event: MillpondEvent) => string) | null | undefined
  if (sentence !== undefined) return sentence?.(event)
  const level = levelOf(event)
  if (level !== 'warn' && level !== 'error') return undefined
  if (!('consumerGroup' in event)) return `This node logged "${event.type}"`
  return event.consumerGroup === WATCHING
    ? undefined
    : `A consumer of group ${event.consumerGroup} on this node logged "${event.type}"`
}

export interface LoggedEvent {
  /** By the wall clock. */
  readonly atMs: number
  readonly tone: Severity | 'good' | 'info'
  /** It has no key, no value and no error message, which may quote both (SPEC W2). */
  readonly text: string
}

export interface NodeEvent extends LoggedEvent {
  readonly type: MillpondEvent['type']
  readonly count: number
  readonly lastMs: number
}

const TONES: Partial<Record<string, Severity>> = { error: 'critical', warn: 'warning' }

/** How long a dashboard shows a failure after its last event. */
export const DASHBOARD_RECENT_MS = 60_000

export class EventLog {
  readonly #ofCluster: LoggedEvent[] = []
  readonly #ofNode: Array<NodeEvent & { count: number, lastMs: number }> = []

  constructor (private readonly clock: Clock, private readonly limits: Limits) {}

  add (tone: LoggedEvent['tone'], text: string, atMs = this.clock.wallMs()): void {
    this.#ofCluster.push({ atMs: Math.round(atMs), tone, text })
    if (this.#ofCluster.length > this.limits.maxStatusItems) this.#ofCluster.shift()
  }

  addNodeEvent (event: MillpondEvent): void {
    const text = sentenceOf(event)
    if (text === undefined) return
    const [all, atMs] = [this.#ofNode, Math.round(this.clock.wallMs())]
    const same = all.findLast(it => it.text === text)
    if (same !== undefined && atMs - same.lastMs < DASHBOARD_RECENT_MS) {
      same.count++
      same.lastMs = atMs
      return
    }
    const tone = TONES[levelOf(event)] ?? 'info'
    all.push({ type: event.type, atMs, tone, text, count: 1, lastMs: atMs })
    if (all.length <= this.limits.maxStatusItems) return
    all.splice(Math.max(0, all.findIndex(it => it.tone !== 'critical')), 1)
  }

  get nodeEvents (): readonly NodeEvent[] {
    return this.#ofNode
  }

  /** The latest first. */
  get all (): LoggedEvent[] {
    return [...this.#ofCluster, ...this.#ofNode].sort((a, b) => a.atMs - b.atMs).reverse()
  }
}

/*
 * Logs changes of the cluster by comparing each view with the previous one. It needs only
 * heartbeats, so the log is complete even without a viewer.
 */

interface KnownNode {
  readonly state: 'up' | 'down' | 'stopped'
  readonly incarnation?: number
  readonly isStoreFailing?: boolean
  /** When it last had memory pressure. Cleared once the pressure has ended. */
  readonly pressedMs?: number | undefined
}

/** A dashboard attributes failures within this time after an incident to that incident. */
export const DASHBOARD_SETTLE_MS = 10_000

export class ClusterEvents {
  /** When a failure was last seen that may have made calls fail. By the wall clock. */
  disruptedMs = -Infinity
  #nodes: Map<string, KnownNode> | undefined
  /**
   * A cache is added once it has been fully replicated, so that a start is not logged as an
   * incident.
   */
  #caches = new Map<string, CacheView['state']>()
  #isCutOff = false

  constructor (private readonly log: EventLog) {}

  /** Memory pressure comes and goes within milliseconds, so it counts for a while. */
  isMemoryPressed (node: string): boolean {
    return this.#nodes?.get(node)?.pressedMs !== undefined
  }

  update (view: ClusterView, nowMs: number): void {
    const { isCutOff, nodes, caches } = view
    if (isCutOff !== this.#isCutOff) {
      if (isCutOff) this.log.add('critical', 'This node lost its connection to NATS')
      else this.log.add('good', 'This node is connected to NATS again')
    }
    this.#isCutOff = isCutOff
    this.#updateNodes(view, nowMs)
    this.#updateCaches(caches)
    const isDisrupted = nodes.some(it => it.failingStores.length > 0) ||
      caches.some(it => it.state === 'unknown' || it.state === 'partly-unavailable')
    if (isDisrupted) this.disruptedMs = nowMs
  }

  #updateNodes ({ nodes, absent }: ClusterView, nowMs: number): void {
    const before = this.#nodes
    const now = this.#nodes = new Map<string, KnownNode>()
    if (before === undefined) this.log.add('info', 'This node started')
    for (const node of nodes) {
      const known = before?.get(node.name)
      if (before !== undefined) this.#logArrival(node, known)
      now.set(node.name, this.#upNode(node, known, nowMs))
    }
    for (const { name, state, sinceMs } of absent) {
      const known = before?.get(name)
      // An unknown state is not a change. The node is later compared with its last known state.
      if (state === 'unknown') {
        if (known !== undefined) now.set(name, known)
        continue
      }
      now.set(name, { state })
      if (state === known?.state) continue
      this.disruptedMs = nowMs
      if (state === 'down') this.log.add('critical', `Node ${name} went down`, sinceMs)
      else this.log.add('info', `Node ${name} was stopped`, sinceMs)
    }
  }

  #logArrival ({ name, incarnation }: PresentNode, known: KnownNode | undefined): void {
    if (known === undefined) this.log.add('info', `Node ${name} joined the cluster`)
    else if (known.state !== 'up') this.log.add('good', `Node ${name} is back`)
    else if (known.incarnation !== incarnation) this.log.add('warning', `Node ${name} restarted`)
  }

  #upNode (node: PresentNode, known: KnownNode | undefined, nowMs: number): KnownNode {
    const { name, incarnation, failingStores } = node
    const isStoreFailing = failingStores.length > 0
    if (isStoreFailing && known?.isStoreFailing !== true) {
      const caches = named('cache', failingStores)
      this.log.add('critical', `Node ${name} cannot write to its disk (${caches})`)
    } else if (!isStoreFailing && known?.isStoreFailing === true) {
      this.log.add('good', `Node ${name} can write to its disk again`)
    }
    let pressedMs = known?.pressedMs
    if (node.isMemoryPressed) {
      if (pressedMs === undefined) this.log.add('warning', `Node ${name} is short of memory`)
      pressedMs = nowMs
    } else if (pressedMs !== undefined && nowMs - pressedMs > DASHBOARD_SETTLE_MS) {
      this.log.add('good', `Node ${name} has enough memory again`)
      pressedMs = undefined
    }
    return { state: 'up', incarnation, isStoreFailing, pressedMs }
  }

  #updateCaches (caches: readonly CacheView[]): void {
    const before = this.#caches
    this.#caches = new Map()
    for (const cache of caches) {
      const known = before.get(cache.name)
      if (known === undefined && cache.state !== 'ok') continue
      const state = cache.state === 'unknown' ? known as CacheView['state'] : cache.state
      this.#caches.set(cache.name, state)
      if (known !== undefined && state !== known) this.#logCache(cache, known)
    }
  }

  #logCache ({ name, state, groups, unavailable }: CacheView, before: CacheView['state']): void {
    if (state === 'unreachable') this.log.add('critical', `Cache ${name} became unreachable`)
    else if (state === 'ok') this.log.add('good', `Cache ${name} has all its replicas again`)
    else if (state === 'partly-unavailable') {
      // A cache that was unreachable passes through this state as its node starts.
      if (before === 'unreachable') return
      const some = `${unavailable} of ${counted(groups, 'placement group')}`
      this.log.add('critical', `${some} of ${name} became unavailable`)
    } else if (before !== 'ok') this.log.add('good', `All of ${name} is available again`)
  }
}

/*
 * Follows drains, splits, merges and fetches through heartbeats: how much is left, and when they
 * end. Nodes report only what is left, so the total of an operation is the most that was seen.
 */

interface Progress {
  total: number
  left: number
  endedMs?: number | undefined
}

interface Resharding extends Progress {
  readonly history: string
  readonly shards: number
  /** The nodes that have shards left. */
  nodes: readonly string[]
}

export class Operations {
  /** Both by node. */
  readonly #drains = new Map<string, Progress>()
  #fetches = new Map<string, Progress>()
  /** Both by cache. */
  readonly #reshardings = new Map<string, Resharding>()
  #histories = new Map<string, string>()

  constructor (private readonly log: EventLog) {}

  update (live: LiveCluster, view: ClusterView): void {
    // A disconnected node has only stale heartbeats, which show neither progress nor an end.
    if (live.isCutOff) return
    this.#updateDrains(view, live.atMs)
    for (const [name, cache] of live.caches) this.#updateResharding(name, cache, live.atMs)
    for (const [name, { endedMs = Infinity }] of this.#reshardings) {
      const isOld = live.atMs - endedMs > DASHBOARD_RECENT_MS
      if (isOld || !live.caches.has(name)) this.#reshardings.delete(name)
    }
    this.#histories = new Map(
      Array.from(live.caches, ([name, { shape }]) => [name, shape.history ?? ''])
    )
    this.#updateFetches(live)
  }

  #updateDrains ({ nodes, absent }: ClusterView, nowMs: number): void {
    const listed = new Set([...nodes, ...absent].map(({ name }) => name))
    for (const name of this.#drains.keys()) if (!listed.has(name)) this.#drains.delete(name)
    for (const { name, state, groups } of nodes) {
      if (state === 'stopping') continue
      if (state !== 'draining' && state !== 'drained') {
        if (this.#drains.delete(name)) this.log.add('info', `The drain of node ${name} was undone`)
        continue
      }
      if (!this.#drains.has(name)) this.log.add('info', `Node ${name} began to drain`)
      const drain = this.#drains.get(name) ?? { total: 0, left: 0 }
      this.#drains.set(name, drain)
      if (advance(drain, groups, nowMs)) this.log.add('good', `Node ${name} is drained`)
    }
  }

  #updateResharding (name: string, { shape, nodes }: LiveCache, nowMs: number): void {
    const { history = '', shards } = shape
    // A node that has not learned of the change yet has at least one shard to go.
    const lefts = Array.from(
      nodes,
      ([node, it]) =>
        [node, Math.max(it.parentsLeft, Number((it.shape.history ?? '') !== history))] as const
    )
    const left = lefts.reduce((sum, [, count]) => sum + count, 0)
    let change = this.#reshardings.get(name)
    if (change?.history !== history) {
      // A node that starts reports one shard left until it has checked that there is none.
      const isNew = history !== (this.#histories.get(name) ?? history) || left > nodes.size
      if (history === '' || !isNew) return
      // Fast nodes may be done before their next heartbeat, so the total is what they all hold.
      const parentsPerGroup = (history.endsWith(MERGE) ? shards * 2 : shards / 2) / shape.groups
      const total = nodes.values().reduce((sum, it) => sum + it.phases.size * parentsPerGroup, 0)
      this.#reshardings.set(name, change = { history, shards, total, left, nodes: [] })
      this.log.add('info', `The ${describeResharding(name, change)} began`)
    }
    if (change.endedMs !== undefined) return
    change.nodes = lefts.filter(([, count]) => count > 0).map(([node]) => node)
    if (advance(change, left, nowMs)) {
      this.log.add('good', `The ${describeResharding(name, change)} finished`)
    }
  }

  /** A placement group that no node has in sync is waited for, not fetched. */
  #updateFetches ({ caches, atMs }: LiveCluster): void {
    const lefts = new Map<string, number>()
    for (const replicas of caches.values().flatMap(({ placement }) => placement)) {
      if (!replicas.some(([, phase]) => isInSync(phase))) continue
      for (const [node, phase] of replicas) {
        if (phase === 'syncing') lefts.set(node, (lefts.get(node) ?? 0) + 1)
      }
    }
    this.#fetches = new Map(Array.from(lefts, ([node, left]) => {
      const fetch = this.#fetches.get(node) ?? { total: 0, left }
      advance(fetch, left, atMs)
      return [node, fetch]
    }))
  }

  /** @param view with statuses, which say what is stuck */
  list ({ isCutOff, nodes }: ClusterView): Operation[] {
    if (isCutOff) return []
    const drains = nodes.flatMap(node => {
      const drain = this.#drains.get(node.name)
      if (drain === undefined) return []
      const progress = drain.left === 0
        ? 'It holds no data, and can be stopped'
        : `${counted(drain.left, 'placement group')} left`
      // A node hands a placement group over only when its new replicas have stored it.
      const isStuck = isDrainBlocked(node) ||
        nodes.some(other => other !== node && other.failingStores.length > 0)
      return operationOf(`Drain of node ${node.name}`, drain, progress, isStuck)
    })
    const reshardings = Array.from(this.#reshardings, ([cache, change]) => {
      const isStuck = nodes.some(({ name, failingStores, status }) =>
        change.nodes.includes(name) &&
        (failingStores.includes(cache) || status.value?.[cache]?.isSplitStuck === true)
      )
      const progress = change.left === 0
        ? 'All nodes have the new shards'
        : `${counted(change.left, 'shard replica')} left on ${named('node', change.nodes)}`
      return operationOf(capitalized(describeResharding(cache, change)), change, progress, isStuck)
    })
    const fetches = Array.from(
      this.#fetches,
      ([node, fetch]) =>
        operationOf(
          `Copying to node ${node}`,
          fetch,
          `${counted(fetch.left, 'placement group')} left`
        )
    )
    return [...drains, ...reshardings, ...fetches]
  }
}

/** Whether a draining node keeps placement groups because no other node can take them. */
export function isDrainBlocked ({ state, status }: PresentNode): boolean {
  return state === 'draining' && Object.values(status.value ?? {}).some(it => it.isDrainBlocked)
}

/** @returns whether the operation has ended just now */
function advance (progress: Progress, left: number, nowMs: number): boolean {
  const hadEnded = progress.endedMs !== undefined
  progress.left = left
  progress.total = Math.max(progress.total, left)
  progress.endedMs = left > 0 ? undefined : progress.endedMs ?? nowMs
  return left === 0 && !hadEnded
}

function describeResharding (cache: string, { history, shards }: Resharding): string {
  const kind = history.endsWith(MERGE) ? 'merge' : 'split'
  return `${kind} of ${cache} into ${counted(shards, 'shard')}`
}

function operationOf (
  title: string,
  { total, left, endedMs }: Progress,
  progress: string,
  isStuck = false
): Operation {
  if (endedMs !== undefined) return { title, state: 'done', progress, share: 1, endedMs }
  return { title, state: isStuck ? 'stuck' : 'running', progress, share: 1 - left / total }
}
