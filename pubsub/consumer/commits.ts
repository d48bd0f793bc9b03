/**
 * Reads and writes the committed cursors of a consumer group. A consumer reads them when it starts.
 * A replica joins each commit with the cursor that it has stored.
 */
import { allOf, asPartialFailure, type Call, type CallOptions } from '../../engine/async/call.js'
import { MillpondError } from '../../engine/errors.js'
import { groupedBy, chunksOf } from '../../engine/base/collections.js'
import { noReplica } from '../../replication/membership/router.js'
import { mayHaveMore, splitIntoRequests } from '../../replication/transport/envelope.js'
import { WITH_FALLBACK, isRetryable } from '../client/request-client.js'
import type { RequestBody, ReadReply } from '../protocol/requests.js'
import type { ConsumerContext } from '../context.js'
import { ConsumerScope } from './scope.js'
import type { ShardCursor } from '../cursors.js'

const PARTLY_COMMITTED = 'cursors of other shards may have been committed'

/** A shard in which a commit had no effect, with the term or generation and the reason. */
export type RejectedCommit = Readonly<ReadReply<'commit'>[number]>

export class Commits {
  readonly #scope: ConsumerScope

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /**
   * Reads the committed cursors of these placement groups.
   * @param call one deadline for all requests, of which a silent replica gets only a part. Default:
   *   a timeout for each request
   * @returns the cursors found, and the placement groups for which no replica could answer
   */
  async read (
    groups: readonly number[],
    call?: Call,
    demand: Pick<RequestBody<'cursors'>, 'mayBeOld' | 'isStart'> = {}
  ): Promise<{ readonly cursors: ShardCursor[], readonly left: number[] }> {
    const { context: { router, requests, limits }, replicas, report, ending } = this.#scope
    const cursors: ShardCursor[] = []
    if (this.#scope.isWatch) return { cursors, left: [] }
    const { topology } = router
    const shardsOf = (some: readonly number[]) =>
      some.flatMap(group => router.topology.shardsOf(group))
    // Requests are kept small, because the replica scans all their shards for each page of its
    // reply.
    const mostGroups = router.topology.groupsFor(limits.maxCursorsPerCommit)
    const left = groups.filter(group => replicas.of(group) === undefined)
    if (left.length > 0) report.retrying(noReplica(router, left), shardsOf(left))
    for (const [replica, ofReplica] of replicas.byReplica(groups, group => group)) {
      // A replica refuses the whole request if it is not in sync for one of its placement groups.
      const alike = groupedBy(ofReplica, group => router.isInSyncAt(replica, group)).values()
      for (const asked of [...alike].flatMap(some => chunksOf(some, mostGroups))) {
        try {
          const found = await this.#allPages(
            asked,
            request =>
              requests.ask(
                replica,
                'cursors',
                { ...request, ...demand },
                call ?? requests.begin({ signal: ending }),
                call === undefined ? undefined : WITH_FALLBACK
              )
          )
          for (const cursor of found) cursors.push(cursor)
        } catch (error) {
          if (ending.aborted || !isRetryable(error)) throw error
          report.retrying(error, shardsOf(asked))
          left.push(...asked)
          for (const group of asked) replicas.moveOn(group, replica)
        }
      }
    }
    // After a split or merge the result is dropped, or the child shards would seem to have no
    // cursor.
    return router.topology === topology ? { cursors, left } : { cursors: [], left: [...groups] }
  }

  /**
   * Reads the committed cursors of one placement group, and waits for an in-sync replica if
   * necessary.
   * @throws the errors of RequestClient.askReplica
   */
  readInSync (group: number, call: Call): Promise<ShardCursor[]> {
    const { router, requests } = this.#scope.context
    return this.#allPages(
      [group],
      request => requests.askReplica(router, group, 'cursors', request, call)
    )
  }

  async #allPages (
    groups: number[],
    ask: (request: RequestBody<'cursors'>) => Promise<ReadReply<'cursors'>>
  ): Promise<ShardCursor[]> {
    const { context: { router: { cache, topology: { shape } }, limits }, consumerGroup } =
      this.#scope
    const found: ShardCursor[] = []
    for (;;) {
      const page = await ask({ cache, shape, consumerGroup, groups, from: found.length })
      for (const cursor of page) found.push(cursor)
      if (!mayHaveMore(page, limits)) return found
    }
  }

  /**
   * Commits cursors at a replica of each shard, in as few messages as the limits allow.
   * @returns the shards in which the commit had no effect, because another consumer of the group
   *   has started them over
   * @throws UnavailableError or TimeoutError if no replica of a shard answers in time;
   *   AbortedError. An error says that nothing changed only if no cursor can have been committed
   */
  async write (cursors: readonly ShardCursor[], call: Call): Promise<RejectedCommit[]> {
    if (this.#scope.isWatch) return []
    const answers: RejectedCommit[][] = []
    // If all were sent at once, the last ones would time out in the replica's queue.
    for (const some of chunksOf(cursors, this.#scope.context.limits.maxCursorsInFlight)) {
      answers.push(
        await this.#writeAtOnce(some, call).catch((error: unknown) => {
          throw answers.length > 0 && error instanceof MillpondError
            ? asPartialFailure(error, PARTLY_COMMITTED)
            : error
        })
      )
    }
    return this.#withoutFenced(answers.flat())
  }

  #withoutFenced (others: RejectedCommit[]): RejectedCommit[] {
    const { share, report } = this.#scope
    const fenced = others.filter(([, , why]) => why === 'fenced')
    for (const [shard, term] of fenced) share?.refused(shard, term)
    report.commitFenced(fenced.map(([shard]) => shard))
    return others.filter(([, , why]) => why !== 'fenced')
  }

  async #writeAtOnce (cursors: readonly ShardCursor[], call: Call): Promise<RejectedCommit[]> {
    const { context: { router: { topology }, limits }, replicas } = this.#scope
    const byReplica = replicas.byReplica(cursors, ([shard]) => topology.groupOf(shard))
    const withoutReplica = cursors.filter(([shard]) =>
      replicas.of(topology.groupOf(shard)) === undefined
    )
    const answers = await allOf([
      ...[...byReplica].flatMap(([replica, ofReplica]) =>
        splitIntoRequests(ofReplica, limits, limits.maxCursorsPerCommit).map(some =>
          this.#writeAt(replica, some, call)
        )
      ),
      this.#writeAnywhere(withoutReplica, call)
    ], PARTLY_COMMITTED)
    return answers.flat()
  }

  async #writeAt (
    replica: string,
    some: readonly ShardCursor[],
    call: Call
  ): Promise<RejectedCommit[]> {
    try {
      return await this.#scope.context.requests.ask(
        replica,
        'commit',
        this.#commitOf(some),
        call,
        WITH_FALLBACK
      )
    } catch (error) {
      if (!isRetryable(error)) throw error
      // Commits are idempotent, so it does no harm if that replica has applied some of them.
      return await this.#writeAnywhere(some, call).catch((next: unknown) => {
        throw next instanceof MillpondError && error.changed !== 'no'
          ? asPartialFailure(next, `node ${replica} may have applied the commit`)
          : next
      })
    }
  }

  /**
   * Commits the cursors of each placement group at any replica that answers before the deadline.
   */
  async #writeAnywhere (cursors: readonly ShardCursor[], call: Call): Promise<RejectedCommit[]> {
    const { context: { router, requests, limits } } = this.#scope
    const byGroup = groupedBy(cursors, ([shard]) => router.topology.groupOf(shard))
    const answers = await allOf(
      [...byGroup].flatMap(([group, ofGroup]) =>
        splitIntoRequests(ofGroup, limits, limits.maxCursorsPerCommit).map(some =>
          requests.askReplica(router, group, 'commit', this.#commitOf(some), call)
        )
      ),
      PARTLY_COMMITTED
    )
    return answers.flat()
  }

  #commitOf (cursors: readonly ShardCursor[]): RequestBody<'commit'> {
    const { context: { router: { cache, topology } }, consumerGroup, share } = this.#scope
    return {
      cache,
      shape: topology.shape,
      consumerGroup,
      ...share?.hasTerms === true && { terms: share.termsOf(cursors.map(([shard]) => shard)) },
      cursors: cursors.map(([shard, cursor]): [number, Uint8Array] => [shard, cursor])
    }
  }
}

/** Access to a group's cursors for a call that is not itself a consumer. */
export function commitsOf (
  context: ConsumerContext,
  consumerGroup: string,
  options: CallOptions
): Commits {
  // No consumer events are emitted, because the call itself reports what failed.
  const silent = { ...context, onEvent: () => {} }
  const signal = options.signal ?? new AbortController().signal
  return new Commits(new ConsumerScope(silent, consumerGroup, signal))
}
