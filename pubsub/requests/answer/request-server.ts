/**
 * Answers readers on one node: checks a request (see request-protocol.ts) and hands it to the
 * replica it is for. A node keeps nothing for a reader, so ten thousand idle consumers cost nothing
 * here.
 */
import { EnvelopeError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import * as v from '../../../engine/checks/schema.js'
import type { Replicator } from '../../../replication/replicator.js'
import { queryPage, conditionsOf } from './query-page.js'
import { getRecords, scanShard } from './get-and-scan.js'
import { commitCursors, committedCursors, consumerGroupsIn } from './committed.js'
import { exportPage, importUpdates, standingRecords } from './export-and-import.js'
import { digests } from './digests.js'
import { assertShape, replicaGroups, assertReadable } from './held-shards.js'
import { poll } from './poll.js'
import { requestWithin, type ReadReply, type ReadRequest, type Asked } from '../request-protocol.js'
import type { NodeStatus } from '../status-protocol.js'
import type { KeyOrder } from '../../../engine/query/key-order.js'
import { inTurns, type Steps } from '../../../engine/steps.js'
import { onceOrdered, type PageContext } from './ordered-keys.js'

export interface RequestServerOptions extends PageContext {
  readonly replicatorOf: (cache: string) => Replicator
  readonly status: (maxCountAgeMs?: number) => Steps<NodeStatus>
}

export class RequestServer {
  readonly #options: RequestServerOptions
  readonly #request: ReturnType<typeof requestWithin>

  constructor (options: RequestServerOptions) {
    this.#options = options
    this.#request = requestWithin(options.limits)
  }

  /**
   * @param isLocal whether the answer stays in this process
   * @throws EnvelopeError, UnavailableError (not held here), CursorError, QueryError,
   * NotIndexedError, LimitError
   */
  answer (
    value: unknown,
    isLocal = false
  ): ReadReply<ReadRequest['op']> | Promise<ReadReply<ReadRequest['op']>> {
    const { replicatorOf, status, limits } = this.#options
    const parsed = v.safeParse(this.#request, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the request is not shaped as it should be')
    }
    const request = parsed.output
    if (request.op === 'status') {
      const steps = status(request.maxCountAgeMs)
      const first = steps.next()
      if (first.done === true) return first.value
      return inTurns(steps, this.#options, { goesAhead: true }) as Promise<NodeStatus>
    }
    const replicator = replicatorOf(request.cache)
    if ('shape' in request && request.shape !== undefined) assertShape(replicator, request.shape)
    switch (request.op) {
      case 'get':
        return getRecords(replicator, request, limits)
      case 'poll':
        return poll(replicator, request, limits, isLocal)
      case 'digests':
        return digests(replicator, request)
      case 'cursors':
        if (request.isStart === true) replicator.upkeep.idleGroups.heard(request.consumerGroup)
        return committedCursors(replicator, request, limits)
      case 'commit':
        replicator.upkeep.idleGroups.heard(request.consumerGroup)
        return commitCursors(replicator, request, limits)
      case 'alive':
        replicator.upkeep.idleGroups.heard(request.consumerGroup)
        return null
      case 'groups':
        return consumerGroupsIn(replicator, request)
      case 'export':
        return this.#page(replicator, request, exportPage)
      case 'standing':
        return standingRecords(replicator, request, limits)
      case 'import':
        return importUpdates(replicator, request, limits)
      case 'scan':
        return this.#page(replicator, request, scanShard)
      case 'find':
        return this.#page(replicator, request, queryPage)
      case 'held':
        return replicaGroups(replicator)
      case 'forget':
        return replicator.giveUpStore(request.store)
    }
  }

  #page<Request extends Asked<'scan'> | Asked<'export'> | Asked<'find'>, Reply> (
    replicator: Replicator,
    request: Request,
    answer: (replicator: Replicator, request: Request, limits: Limits) => Reply
  ): Reply | Promise<Reply> {
    const { replicatorOf, limits } = this.#options
    const order = orderOfFirst(replicator, request, limits)
    return onceOrdered(
      this.#options,
      order,
      request,
      () => answer(replicatorOf(request.cache), request, limits)
    )
  }
}

/** The order of keys that the first shard of a page needs. @throws as the page would */
function orderOfFirst (
  replicator: Replicator,
  request: Asked<'scan'> | Asked<'export'> | Asked<'find'>,
  limits: Limits
): KeyOrder | undefined {
  const conditions = 'where' in request ? conditionsOf(request.where, limits) : null
  const shard = 'where' in request ? request.shards[0] : request.shard
  if (shard === undefined) return undefined
  assertReadable(replicator, shard)
  const found = replicator.shards.withRecords(shard)
  if (conditions === null) return found?.keyOrder()
  return replicator.shards.indexes.of(shard)?.orderFor(conditions, request.after)
}
