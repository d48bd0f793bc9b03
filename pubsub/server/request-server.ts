/**
 * Answers readers on one node. It validates each request (pubsub/protocol/requests.ts) and
 * dispatches it to the replica of its cache. A node keeps no state for a watch, so ten thousand
 * idle watches cost nothing here.
 */
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import * as v from '../../engine/checks/schema.js'
import type { Replicator } from '../../replication/replicator.js'
import { queryPage, conditionsOf, getRecords, scanShard, documentUpdates, needOfKeys, onceOrdered,
  type PageContext } from './reads.js'
import { commitAcrossSplits, committedCursors, consumerGroupsIn, recordTerms, recordAnnouncedTerms,
  noteNewMember, assertUnpaused, setGroupPaused, isGroupPaused } from './group-cursors.js'
import { exportPage, exportTombstones, importUpdates, existingRecords } from './export-import.js'
import { digests, fencedPages, poll, lagOfShards, seekShards } from './poll.js'
import { assertSameTopology, replicaGroups, assertReadable, assertSeen,
  endsOfShards } from './shard-checks.js'
import { CoordinatedGroups } from './coordinator.js'
import { redeliver, type DeadLetterCaches, type ReplayQueue } from './dead-letters.js'
import { requestSchema, type ReadReply, type ReadRequest,
  type RequestBody } from '../protocol/requests.js'
import type { NodeStatus } from '../protocol/status.js'
import { runInSlices, type Steps } from '../../engine/time-slices.js'
import type { Splits } from '../../replication/maintenance/splits.js'
import type { Topology } from '../../engine/topology/topology.js'

export interface RequestServerOptions extends PageContext {
  readonly replicatorOf: (cache: string) => Replicator
  readonly status: (maxCountAgeMs?: number) => Steps<NodeStatus>
  readonly place: (change: unknown) => ReadReply<'place'>
  readonly catalog: (request: RequestBody<'catalog'>) => ReadReply<'catalog'>
  /** The cache must be one that `replicatorOf` knows. */
  readonly splitsOf: (cache: string) => Splits
  readonly setReplicas: (cache: string, replicas: number) => void
  readonly deadLetterCachesOf: (cache: string) => DeadLetterCaches
  readonly replaysOf: (cache: string) => ReplayQueue
  readonly heatOf: (cache: string) => Promise<ReadReply<'heat'>>
  readonly writerOf: (cache: string, id: number) => string | undefined
  /**
   * Stops listing a node that has left.
   * @returns that node's stores for caches that no node runs any more
   */
  readonly forgetNode: (named: string) => ReadReply<'forget'>
}

type CacheRequest = Exclude<ReadRequest, { op: 'status' | 'place' | 'catalog' }>
type AnyReply = ReadReply<ReadRequest['op']>

export class RequestServer {
  readonly #options: RequestServerOptions
  readonly #request: ReturnType<typeof requestSchema>
  readonly #groups = new WeakMap<Replicator, CoordinatedGroups>()

  constructor (options: RequestServerOptions) {
    this.#options = options
    this.#request = requestSchema(options.limits)
  }

  /**
   * @param isLocal whether the answer stays in this process
   * @throws EnvelopeError, UnavailableError (not held here), CursorError, QueryError,
   * NotIndexedError, LimitError
   */
  answer (
    value: unknown,
    isLocal = false
  ): AnyReply | Promise<AnyReply> {
    const { replicatorOf, status } = this.#options
    const parsed = v.safeParse(this.#request, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the request is malformed')
    }
    const request = parsed.output
    if (request.op === 'place') return this.#options.place(request.change)
    if (request.op === 'catalog') return this.#options.catalog(request)
    if (request.op === 'status') {
      const steps = status(request.maxCountAgeMs)
      const first = steps.next()
      if (first.done === true) return first.value
      return runInSlices(steps, this.#options, { hasPriority: true }) as Promise<NodeStatus>
    }
    const replicator = replicatorOf(request.cache)
    if ('shape' in request) assertSameTopology(replicator, request.shape, request.op)
    if (replicator.shards.cursors.unread.size === 0) {
      return this.#dispatch(replicator, request, isLocal)
    }
    const groups = cursorGroupsOf(request, replicator.topology)
    return replicator.shards.withCursors(groups, () => this.#dispatch(replicator, request, isLocal))
  }

  #dispatch (
    replicator: Replicator,
    request: CacheRequest,
    isLocal: boolean
  ): AnyReply | Promise<AnyReply> {
    const { limits, ports: { clock } } = this.#options
    switch (request.op) {
      case 'get':
        return getRecords(replicator, request, limits)
      case 'document':
        return documentUpdates(replicator, request)
      case 'getAfter':
        assertSeen(replicator, request, limits)
        return getRecords(replicator, request, limits)
      case 'ends':
        return endsOfShards(replicator, request)
      case 'pause':
        return setGroupPaused(replicator, request, clock)
      case 'paused':
        return isGroupPaused(replicator, request)
      case 'poll':
        return this.#poll(replicator, request, isLocal)
      case 'seek':
        return seekShards(replicator, request, limits)
      case 'lag':
        return lagOfShards(replicator, request, limits)
      case 'beginning':
        return this.#groupsOf(replicator).beginning(request.consumerGroup, request.since)
      case 'starts':
        return [
          this.#groupsOf(replicator).beganMs,
          replicator.shards.cursors.startsOf(request.consumerGroup)
        ].join(' ')
      case 'members':
        return this.#groupsOf(replicator).members(request.consumerGroup)
      case 'digests':
        return digests(replicator, request)
      case 'cursors':
        if (request.isStart === true) replicator.maintenance.idleGroups.heard(request.consumerGroup)
        return committedCursors(replicator, request, limits)
      case 'commit':
        replicator.maintenance.idleGroups.heard(request.consumerGroup)
        return commitAcrossSplits(
          replicator,
          request,
          limits,
          recordTerms(replicator, request, request.cursors, clock)
        )
      case 'alive':
        replicator.maintenance.idleGroups.heard(request.consumerGroup)
        recordAnnouncedTerms(replicator, request, clock)
        return null
      case 'beat': {
        const replays = this.#options.replaysOf(request.cache)
        return this.#groupsOf(replicator).answer(request.consumerGroup, request.beat, replays)
      }
      case 'deadLetters':
        return this.#options.deadLetterCachesOf(request.cache).of(request.consumerGroup)
      case 'addDeadLetters': {
        const { cache, consumerGroup, deadLetters } = request
        const namedMs = Math.min(request.namedMs, clock.wallMs())
        this.#options.deadLetterCachesOf(cache).add({ consumerGroup, deadLetters, namedMs })
        return null
      }
      case 'replay':
        return this.#options.replaysOf(request.cache).add(request)
      case 'skippedReplay':
        return this.#options.replaysOf(request.cache).skipReason(request, request.withinMs)
      case 'redeliver':
        return redeliver(replicator, request, this.#options.replaysOf(request.cache), limits)
      case 'groups':
        return consumerGroupsIn(replicator, request)
      case 'export':
        return this.#page(replicator, request, exportPage)
      case 'tombstones':
        return exportTombstones(replicator, request, this.#options)
      case 'standing':
        return existingRecords(replicator, request, limits)
      case 'import':
        return importUpdates(replicator, request, limits)
      case 'scan':
        return this.#page(replicator, request, scanShard)
      case 'find':
        return this.#page(replicator, request, queryPage)
      case 'held':
        return replicaGroups(replicator)
      case 'heat':
        return this.#options.heatOf(request.cache)
      case 'writers':
        return request.ids.map(id => this.#options.writerOf(request.cache, id) ?? null)
      case 'forget':
        return [...replicator.giveUpStore(request.store),
          ...this.#options.forgetNode(request.store)]
      case 'outlook':
        return this.#options.splitsOf(request.cache).outlook(request.shards)
      case 'split':
        this.#options.splitsOf(request.cache).split(request.shards)
        return []
      case 'merge': {
        const splits = this.#options.splitsOf(request.cache)
        return splits.merge(request.shards) ? [] : splits.awaited
      }
      case 'purge':
        return replicator.maintenance.erasure.ask(request)
      case 'replicas':
        this.#options.setReplicas(request.cache, request.replicas)
        return null
    }
  }

  #groupsOf (replicator: Replicator): CoordinatedGroups {
    const { ports: { clock }, limits } = this.#options
    const groups = this.#groups.get(replicator) ??
      new CoordinatedGroups(replicator.topology, clock, limits, replicator.ranks)
    this.#groups.set(replicator, groups)
    return groups
  }

  #poll (
    replicator: Replicator,
    request: RequestBody<'poll'>,
    isLocal: boolean
  ): ReadReply<'poll'> | Promise<ReadReply<'poll'>> {
    const { limits, ports: { clock } } = this.#options
    assertUnpaused(replicator, request)
    const fence = recordTerms(replicator, request, request.shards, clock)
    // A restart must not forget a term that tokens already carry.
    const stored = fence && replicator.writes.startsStored()
    const refused = fence && fencedPages(request, fence)
    if (fence !== undefined && refused === undefined) {
      noteNewMember(replicator, request, fence, limits)
    }
    const pages = refused ?? poll(replicator, request, limits, isLocal)
    return stored === undefined ? pages : Promise.all([pages, stored]).then(([all]) => all)
  }

  #page<Request extends RequestBody<'scan'> | RequestBody<'export'> | RequestBody<'find'>, Reply> (
    replicator: Replicator,
    request: Request,
    answer: (
      replicator: Replicator,
      request: Request,
      limits: Limits,
      next?: string | null
    ) => Reply | Promise<Reply>
  ): Reply | Promise<Reply> {
    const { replicatorOf, limits } = this.#options
    const asked: RequestBody<'scan'> | RequestBody<'export'> | RequestBody<'find'> = request
    const conditions = 'where' in asked ? conditionsOf(asked.where, limits) : null
    const first = 'where' in asked ? asked.shards[0] : asked.shard
    const page = (next?: string | null) =>
      answer(replicatorOf(request.cache), request, limits, next)
    if (first === undefined) return page()
    assertReadable(replicator, first)
    const { shards } = replicator
    const { need, terms } = needOfKeys(shards, first, asked, limits)
    return shards.withShard<unknown>(first, need, (_, next) => {
      if (next !== undefined) return page(next)
      const found = shards.withRecords(first)
      const order = conditions === null
        ? found?.keyOrder()
        : shards.indexes.of(first)?.orderFor(conditions, request.after)
      return onceOrdered(this.#options, order, request, page)
    }, terms) as Reply | Promise<Reply>
  }
}

/** The placement groups whose committed cursors an answer reads or changes. */
function cursorGroupsOf (request: CacheRequest, topology: Topology): readonly number[] {
  if (request.op === 'cursors') return request.groups
  if ('group' in request) return [request.group]
  if (request.op === 'poll' && request.consumerGroup !== undefined) {
    return request.shards.map(([shard]) => topology.groupOf(shard))
  }
  if (request.op === 'getAfter') return []
  if (request.op === 'redeliver') return [topology.groupOfKey(request.key)]
  if (request.op === 'export') return [topology.groupOf(request.shard)]
  return 'cursors' in request ? request.cursors.map(([shard]) => topology.groupOf(shard)) : []
}
