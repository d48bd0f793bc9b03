/** A client: writes, reads and consumes over the cluster's nodes, and holds nothing itself. */
import { settledWithin } from '../engine/base/settled-within.js'
import { turnsOf } from '../engine/turns.js'
import { assertNoOptions, type CallOptions } from '../engine/calls/call.js'
import { everyStepInTurn } from '../engine/base/every-step.js'
import { UnavailableError } from '../engine/errors.js'
import type { Timers } from '../engine/ports.js'
import type { Pace } from '../engine/timing.js'
import { HybridClock } from '../engine/base/hlc.js'
import { checkToken } from '../replication/messages/subjects.js'
import { isProven } from '../replication/membership/phase-names.js'
import { cachesRunBy } from '../replication/membership/heartbeat.js'
import { Membership } from '../replication/membership/membership.js'
import type { PlaceChange } from '../pubsub/requests/place-protocol.js'
import type { ConsumerStatus, NodePlace, NodeStatus } from '../pubsub/requests/status-protocol.js'
import type { Cache } from './cache/cache.js'
import type { Schema } from './cache/cache-schema.js'
import { assertUsableCacheName, checkClientConfig, type ClientConfig } from './config.js'
import { assertCacheName, Caches, type StatusOptions, type ForgottenStore } from './caches.js'
import { openContext } from './connection.js'
import { clientVitals } from './life/vitals.js'
import { vitalsOf } from './observe/health.js'
import { undoAll } from './undoing.js'
import { surroundingsOf, tellInside, type Wiring } from './wiring.js'

export interface MillpondClient {
  /** The caches that the nodes of the cluster run, sorted by name. */
  readonly caches: readonly string[]
  /** The nodes that are alive as far as this client has heard, sorted by name. */
  readonly nodes: readonly string[]
  /**
   * How often nodes are heard and after which silence one is taken for gone: the largest that one
   * of them is configured with, and not less than this client's own `timing`, if it has one.
   */
  readonly timing: Pace
  /**
   * As on a node (MillpondNode). Where no node that runs a cache of this name was heard of yet, as
   * while it is being added, calls wait for one as long as they may take, and consumers for as long
   * as it takes.
   * @throws TypeError on a name that is no text; ConfigError when no cache can have this name, or
   *   the schema contradicts an earlier one
   */
  cache<const S extends Schema = Schema>(name: string, schema?: S): Cache<S>
  /** The consumers of this client that run right now, the longest running first. */
  readonly consumers: readonly ConsumerStatus[]
  /**
   * The status of a node. It does not know this client's consumers.
   * @throws TypeError at once; rejects with TimeoutError, UnavailableError
   */
  statusOf(node: string, options?: StatusOptions): Promise<NodeStatus>
  /**
   * Says that a store will not come back: placement groups that wait for it begin without it, and
   * what it alone had is lost (event `data-lost`). A store that runs is left alone. One that comes
   * back all the same is merged, and counts again.
   * @param store its id, or the name of its node
   * @returns the stores that were given up; none where nobody had waited for one of this name
   * @throws TypeError at once; rejects with TimeoutError, UnavailableError where a node did not
   *   answer: others may have given the store up, and forget can be called again
   */
  forget(store: string, options?: CallOptions): Promise<ForgottenStore[]>
  /**
   * Changes the weight, zone or host of a running node, or drains it. It resolves before any data
   * has moved; `held` in the status of the node shows the rest. The node keeps the change in its
   * stores: it holds after a restart, unless that setting was changed (docs/runbook.md, "Resize").
   * @param change an empty one only asks
   * @returns the place of the node as it is now
   * @throws TypeError, ConfigError at once; rejects with TimeoutError or UnavailableError, after
   *   which the call can be repeated; with RemoteError where the node refuses, with nothing changed
   */
  place(node: string, change: PlaceChange, options?: CallOptions): Promise<NodePlace>
  /**
   * Changes the number of replicas of a running cache. It resolves once one node has stored the
   * change; the others follow within a heartbeat, and then data moves. From now on the number
   * counts in place of the setting `replicas`, also after restarts (docs/runbook.md, "Resize").
   * @param replicas 1 to limits.maxReplicas; more than before only up to the nodes that there are
   * @throws TypeError at once; rejects with TimeoutError or UnavailableError, after which the call
   *   can be repeated; with RemoteError where the node refuses, with nothing changed
   */
  setReplicas(cache: string, replicas: number, options?: CallOptions): Promise<void>
  /**
   * Doubles the shards of a running cache. It resolves once one node has stored that. The
   * others follow within a heartbeat, and each then splits its records: `parentsLeft` in its status
   * counts down. The setting `shards` stays as it is (docs/splitting.md).
   * @param shards twice the present number. With the present number the call does nothing, so it
   *   can be repeated
   * @throws TypeError at once; rejects with TimeoutError or UnavailableError, after which the call
   *   can be repeated; with RemoteError where the node refuses, with nothing changed
   */
  split(cache: string, shards: number, options?: CallOptions): Promise<void>
  /**
   * Halves the shards of a running cache that was split, in the same way. It needs the consent
   * of all nodes. It is refused while a node is away, and for a cache that regions share. Where a
   * split is asked for at the same time, one of the two calls is refused.
   * @param shards half the present number. With the present number the call does nothing
   * @throws as `split`
   */
  merge(cache: string, shards: number, options?: CallOptions): Promise<void>
  /** Waits for writes on their way, then disconnects. A second call waits for the first. */
  close(none?: never): Promise<void>
}

/**
 * Connects to a cluster and waits until every placement group of its caches has a proven holder, or
 * connectTimeoutMs is over.
 * @throws ConfigError, ConnectionError, PermissionError; UnavailableError when no node answers
 *   within connectTimeoutMs
 */
export async function connect (config: ClientConfig, wiring: Wiring = {}): Promise<MillpondClient> {
  const surroundings = surroundingsOf(wiring, 'connect')
  const { limits, ports } = surroundings
  const checked = checkClientConfig(config, limits)
  const { cluster, nats, connectTimeoutMs, timing, paceFloor, ...rest } = checked
  const name = rest.name ?? `client-${ports.random.uint32().toString(36)}`
  const { network, onInside } = wiring
  const context = await openContext({
    cluster,
    name,
    timing,
    nats,
    network,
    connectTimeoutMs
  }, surroundings)
  const { messenger } = context
  /** The steps that close whatever is open, the last opened first. */
  const open: Array<() => Promise<void> | void> = [
    () => messenger.close(),
    () => messenger.transport.close()
  ]
  try {
    const membership = new Membership(context, { paceFloor })
    open.unshift(() => membership.close())
    const clock = new HybridClock(ports.clock, limits, membership.time)
    const caches = new Caches(context, membership, clock, rest)
    open.unshift(() => caches.close())
    tellInside(onInside, { messenger, membership, caches, replicas: new Map() })
    messenger.transport.onConnection(connected => {
      context.onEvent({ type: 'connection', connected })
      if (connected) membership.hello()
    })
    const client = new Client(membership, caches, () => everyStepInTurn(open))
    // A denial comes before the answer to a flush, and is told within that turn.
    const isDenied = nats && messenger.transport.flush().catch(() => {})
      .then(() => turnsOf(ports).next()).then(() => messenger.denial !== undefined)
    await heard(membership, ports.timers, connectTimeoutMs, isDenied)
    if (isDenied !== undefined) await settledWithin(isDenied, ports.timers, connectTimeoutMs)
    if (messenger.denial !== undefined) throw messenger.denial
    if (membership.members.size === 0) {
      throw new UnavailableError(
        messenger.otherRelease() ??
          `no node of cluster ${cluster} answered within ${connectTimeoutMs} ms: start one with ` +
            'this cluster name on the same server'
      )
    }
    vitalsOf.set(client, clientVitals({ messenger, membership, caches }, () => client.isClosed))
    surroundings.metrics?.show(client)
    return client
  } catch (error) {
    await undoAll(open, ports.timers)
    throw error
  }
}

class Client implements MillpondClient {
  readonly #membership: Membership
  readonly #caches: Caches
  readonly #disconnect: () => Promise<void>
  #closing: Promise<void> | undefined

  constructor (
    membership: Membership,
    caches: Caches,
    disconnect: () => Promise<void>
  ) {
    this.#membership = membership
    this.#caches = caches
    this.#disconnect = disconnect
  }

  get caches (): readonly string[] {
    const { members } = this.#membership
    return cachesRunBy(members.values())
  }

  get nodes (): readonly string[] {
    return [...this.#membership.members.keys()].sort()
  }

  get timing (): Pace {
    const { heartbeatMs, failureTimeoutMs } = this.#membership.pace
    return { heartbeatMs, failureTimeoutMs }
  }

  cache<const S extends Schema> (name: string, schema?: S): Cache<S> {
    assertCacheName(name)
    assertUsableCacheName(name)
    return this.#caches.get(checkToken('cache name', name), schema)
  }

  get consumers (): readonly ConsumerStatus[] {
    return this.#caches.consumers.status()
  }

  statusOf (node: string, options?: StatusOptions): Promise<NodeStatus> {
    return this.#caches.statusOf(node, options)
  }

  forget (store: string, options?: CallOptions): Promise<ForgottenStore[]> {
    return this.#caches.forget(store, options)
  }

  place (node: string, change: PlaceChange, options?: CallOptions): Promise<NodePlace> {
    return this.#caches.place(node, change, options)
  }

  setReplicas (cache: string, replicas: number, options?: CallOptions): Promise<void> {
    return this.#caches.setReplicas(cache, replicas, options)
  }

  split (cache: string, shards: number, options?: CallOptions): Promise<void> {
    return this.#caches.changeShards('split', cache, shards, options)
  }

  merge (cache: string, shards: number, options?: CallOptions): Promise<void> {
    return this.#caches.changeShards('merge', cache, shards, options)
  }

  get isClosed (): boolean {
    return this.#closing !== undefined
  }

  close (none?: never): Promise<void> {
    assertNoOptions(none, 'close')
    this.#closing ??= this.#disconnect()
    return this.#closing
  }
}

/** Says hello, and waits for a proven holder of every placement group heard of. */
async function heard (
  membership: Membership,
  timers: Timers,
  timeoutMs: number,
  isDenied?: Promise<boolean>
): Promise<void> {
  let isOver = false
  const all = new Promise<void>(resolve => {
    const timer = timers.after(timeoutMs, resolve)
    const end = (): void => {
      timer.cancel()
      resolve()
    }
    membership.onBeat(() => {
      if (!isOver && isComplete(membership)) end()
    })
    void isDenied?.then(is => is && end())
  })
  membership.hello()
  await all
  isOver = true
}

/**
 * Whether every placement group of every cache heard of has a proven holder: with a hole in its
 * view, the client would refuse calls that the cluster can serve.
 */
function isComplete (membership: Membership): boolean {
  const held = new Map<string, { groups: number, found: Set<number> }>()
  for (const { caches } of membership.members.values()) {
    for (const [cache, { groups, held: theirs }] of Object.entries(caches)) {
      const of = held.get(cache) ?? { groups, found: new Set() }
      for (const [group, { phase }] of theirs) if (isProven(phase)) of.found.add(group)
      held.set(cache, of)
    }
  }
  return held.size > 0 && [...held.values()].every(({ groups, found }) => found.size >= groups)
}
