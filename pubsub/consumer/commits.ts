/** A consumer group's committed cursors: read when a consumer starts, joined when it commits. */
import { allOf, besides } from '../../engine/calls/all-of.js'
import type { Call, CallOptions } from '../../engine/calls/call.js'
import { MillpondError } from '../../engine/errors.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { noHolder } from '../../replication/membership/router.js'
import { mayGoOn, questionsOf } from '../../replication/messages/shard-lists.js'
import { BEFORE_OTHERS, mayBeAnswered } from '../requests/ask/request-client.js'
import type { Asked, ReadReply } from '../requests/request-protocol.js'
import type { ConsumerContext } from '../context.js'
import { ConsumerScope } from '../consumer-state/scope.js'
import type { ShardCursor } from '../cursors/cursor-text.js'

const OTHERS = 'cursors of other shards may have been committed'

/** A shard whose cursor did not count, as the reply to a commit names it. */
export type Standing = Readonly<ReadReply<'commit'>[number]>

export class Commits {
  readonly #scope: ConsumerScope

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /**
   * Reads the committed cursors of these placement groups.
   * @param call a silent holder leaves some of its time. Default: one for each question
   * @returns the cursors found, and the placement groups that could not be asked about right now
   */
  async read (
    groups: readonly number[],
    call?: Call,
    demand: Pick<Asked<'cursors'>, 'mayBeOld' | 'isStart'> = {}
  ): Promise<{ readonly cursors: ShardCursor[], readonly left: number[] }> {
    const { context: { router, requests, limits }, holders, report, ending } = this.#scope
    const cursors: ShardCursor[] = []
    if (this.#scope.isWatch) return { cursors, left: [] }
    const { topology } = router
    const shardsOf = (some: readonly number[]) =>
      some.flatMap(group => router.topology.shardsOf(group))
    // Each page of an answer has its holder go through all shards of the question.
    const mostGroups = router.topology.groupsFor(limits.maxCursorsPerCommit)
    const left = groups.filter(group => holders.of(group) === undefined)
    if (left.length > 0) report.goesOnAfter(noHolder(router, left), shardsOf(left))
    for (const [holder, ofHolder] of holders.byHolder(groups, group => group)) {
      // A holder refuses a whole question for one placement group in which it is not proven.
      const alike = groupedBy(ofHolder, group => router.isProvenAt(holder, group)).values()
      for (const asked of [...alike].flatMap(some => piecesOf(some, mostGroups))) {
        try {
          const found = await this.#allPages(
            asked,
            question =>
              requests.ask(
                holder,
                'cursors',
                { ...question, ...demand },
                call ?? requests.begin({ signal: ending }),
                call === undefined ? undefined : BEFORE_OTHERS
              )
          )
          for (const cursor of found) cursors.push(cursor)
        } catch (error) {
          if (ending.aborted || !mayBeAnswered(error)) throw error
          report.goesOnAfter(error, shardsOf(asked))
          left.push(...asked)
          for (const group of asked) holders.moveOn(group, holder)
        }
      }
    }
    // The heirs of their shards would pass for shards without a cursor.
    return router.topology === topology ? { cursors, left } : { cursors: [], left: [...groups] }
  }

  /**
   * Reads the committed cursors of one placement group at a proven holder, and waits for one.
   * @throws as RequestClient.askHolder
   */
  readProven (group: number, call: Call): Promise<ShardCursor[]> {
    const { router, requests } = this.#scope.context
    return this.#allPages(
      [group],
      question => requests.askHolder(router, group, 'cursors', question, call)
    )
  }

  async #allPages (
    groups: number[],
    ask: (question: Asked<'cursors'>) => Promise<ReadReply<'cursors'>>
  ): Promise<ShardCursor[]> {
    const { context: { router: { cache, topology: { shape } }, limits }, consumerGroup } =
      this.#scope
    const found: ShardCursor[] = []
    for (;;) {
      const page = await ask({ cache, shape, consumerGroup, groups, from: found.length })
      for (const cursor of page) found.push(cursor)
      if (!mayGoOn(page, limits)) return found
    }
  }

  /**
   * Commits cursors at a holder of each shard, with as few messages as their bounds allow.
   * @returns the shards that another consumer of the group has started over: the commit did not
   *   count there
   * @throws UnavailableError, TimeoutError when a shard has none that answers in time, and
   *   AbortedError. Each says that nothing changed only if no cursor may have been committed
   */
  async write (cursors: readonly ShardCursor[], call: Call): Promise<Standing[]> {
    if (this.#scope.isWatch) return []
    const answers: Standing[][] = []
    // All at once, the last ones would wait at their holder until they are given up.
    for (const some of piecesOf(cursors, this.#scope.context.limits.maxCursorsInFlight)) {
      answers.push(
        await this.#writeAtOnce(some, call).catch((error: unknown) => {
          throw answers.length > 0 && error instanceof MillpondError
            ? besides(error, OTHERS)
            : error
        })
      )
    }
    return this.#withoutFenced(answers.flat())
  }

  #withoutFenced (others: Standing[]): Standing[] {
    const { share, report } = this.#scope
    const fenced = others.filter(([, , why]) => why === 'fenced')
    for (const [shard, term] of fenced) share?.refused(shard, term)
    report.commitFenced(fenced.map(([shard]) => shard))
    return others.filter(([, , why]) => why !== 'fenced')
  }

  async #writeAtOnce (cursors: readonly ShardCursor[], call: Call): Promise<Standing[]> {
    const { context: { router: { topology }, limits }, holders } = this.#scope
    const byHolder = holders.byHolder(cursors, ([shard]) => topology.groupOf(shard))
    const withoutHolder = cursors.filter(([shard]) =>
      holders.of(topology.groupOf(shard)) === undefined
    )
    const answers = await allOf([
      ...[...byHolder].flatMap(([holder, ofHolder]) =>
        questionsOf(ofHolder, limits, limits.maxCursorsPerCommit).map(some =>
          this.#writeAt(holder, some, call)
        )
      ),
      this.#writeAnywhere(withoutHolder, call)
    ], OTHERS)
    return answers.flat()
  }

  async #writeAt (
    holder: string,
    some: readonly ShardCursor[],
    call: Call
  ): Promise<Standing[]> {
    try {
      return await this.#scope.context.requests.ask(
        holder,
        'commit',
        this.#commitOf(some),
        call,
        BEFORE_OTHERS
      )
    } catch (error) {
      if (!mayBeAnswered(error)) throw error
      // Committing twice joins to the same, so it does no harm that the holder may have some.
      return await this.#writeAnywhere(some, call).catch((next: unknown) => {
        throw next instanceof MillpondError && error.changed !== 'no'
          ? besides(next, `node ${holder} may have applied the commit`)
          : next
      })
    }
  }

  /**
   * Commits the cursors of each placement group at whichever of its holders answers, and waits for
   * one a while.
   */
  async #writeAnywhere (cursors: readonly ShardCursor[], call: Call): Promise<Standing[]> {
    const { context: { router, requests, limits } } = this.#scope
    const byGroup = groupedBy(cursors, ([shard]) => router.topology.groupOf(shard))
    const answers = await allOf(
      [...byGroup].flatMap(([group, ofGroup]) =>
        questionsOf(ofGroup, limits, limits.maxCursorsPerCommit).map(some =>
          requests.askHolder(router, group, 'commit', this.#commitOf(some), call)
        )
      ),
      OTHERS
    )
    return answers.flat()
  }

  #commitOf (cursors: readonly ShardCursor[]): Asked<'commit'> {
    const { context: { router: { cache, topology } }, consumerGroup, share } = this.#scope
    return {
      cache,
      shape: topology.shape,
      consumerGroup,
      ...share && { terms: share.termsOf(cursors.map(([shard]) => shard)) },
      cursors: cursors.map(([shard, cursor]): [number, Uint8Array] => [shard, cursor])
    }
  }
}

/** The commits of a call that is about a consumer group. */
export function commitsOf (
  context: ConsumerContext,
  consumerGroup: string,
  options: CallOptions
): Commits {
  // It is no consumer, whose troubles would be told as they come: the call says what failed.
  const silent = { ...context, onEvent: () => {} }
  const signal = options.signal ?? new AbortController().signal
  return new Commits(new ConsumerScope(silent, consumerGroup, signal))
}
