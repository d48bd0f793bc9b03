/**
 * A session is an ordinary consumer that a node runs for a client of the public API. It turns
 * batches into numbered replies, and keeps the client's lease.
 *
 *   open --no request for leaseMs--> lapsed --a late request, or handOverMs--> ended
 *
 * - A poll with the number of the last reply gets the next one. A poll with an earlier number gets
 *   the last reply again, because it was lost.
 * - A batch that exceeds a message takes several replies. Only the last one's number commits it.
 * - A member has a static name, so its shards stay reserved for one lease if this node dies.
 * - A lapsed member has no shards. If its client turns out to be alive, it may have overwritten the
 *   work of the next member, so its uncommitted changes are delivered again (SPEC C37).
 */
import { settledWithin } from '../../engine/async/timers.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import type { Change } from '../../engine/changes.js'
import { LeaseLostError, LimitError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { GroupMember } from '../../pubsub/consumer/member.js'
import type { ConsumedBatch, FixedAssignment } from '../../pubsub/consumer/options.js'
import { cursorsOfBatch } from '../../pubsub/consumer/positions.js'
import { resetNoticeOf } from '../../pubsub/consumer/resets.js'
import type { ConsumerParts } from '../cache/internals.js'
import type { RequestOf } from './schemas.js'
import { okReply, recordTooLarge, ReplySpace, toJson, type ApiReply } from './wire.js'

/** The options that a client repeats with each poll. */
export type SessionOptions = Omit<RequestOf<'poll'>, 'token' | 'waitMs' | 'cursors'>

/** The changes that a member was sent, and has not committed. */
export interface OpenWork {
  /** When the first of them was read, as a version. */
  readonly since: number
  /** Their placement groups, as a bit set. */
  readonly groups: bigint
}

export interface SessionSetup {
  readonly id: string
  readonly group: string
  readonly member: string
  readonly options: SessionOptions
  readonly assignment: FixedAssignment | undefined
  readonly maxBytes: () => number
  /** Makes the token for the reply of this number. */
  readonly tokenOf: (reply: number, work: OpenWork | undefined) => string
  /** The cluster time, as a version. */
  readonly now: () => number
  readonly onEnded: () => void
}

/** Uncommitted batches that a token can still commit. A commit covers all earlier batches. */
const MAX_OPEN_BATCHES = 4

/** The items of a batch that no reply has had yet, in the order in which they are sent. */
interface Unsent {
  readonly batch: ConsumedBatch
  /** When it was read, as a version. */
  readonly since: number
  readonly resets: number[]
  readonly changes: Change[]
  readonly caughtUp: number[]
  readonly cursors: Array<[group: number, text: string]>
  /** The replies that have had a part of it. */
  parts: number
}

/** The time that a node of the public API gives a commit. It covers the failure of a replica. */
export const API_COMMIT_MS = 5000

export class Session {
  readonly setup: SessionSetup
  isLapsed = false
  readonly #parts: ConsumerParts
  readonly #stop = new AbortController()
  readonly #batches: AsyncGenerator<ConsumedBatch, void, undefined>
  #member: GroupMember | undefined
  /** The step of the consumer that is under way. It outlasts the poll that began it. */
  #reading: Promise<void> | undefined
  #unsent: Unsent | undefined
  #replies = 0
  #lastReply: ApiReply | undefined
  #work: OpenWork | undefined
  #isCaughtUp = false
  #leastShard: number
  #open: Array<{ readonly reply: number, readonly commit: ConsumedBatch['commit'] }> = []
  /** With an assignment: the cursors that the client has after the last reply. */
  readonly #cursors: Map<number, string>
  #requests = 0
  #timer: Timer | undefined
  #ending: Promise<void> | undefined

  /**
   * The consumer starts with the first poll.
   * @throws the errors that `consume` throws at once
   */
  constructor (parts: ConsumerParts, setup: SessionSetup) {
    this.setup = setup
    this.#parts = parts
    const { group, member, assignment } = setup
    const { leaseMs: _, handlesResets: _resets, placementGroups: _groups, ...given } = setup.options
    const common = parts.check({
      ...given,
      group,
      member: { name: member, awayMs: this.#leaseMs },
      // JSON is larger than the stored form, and a batch should usually be one reply.
      batchBytes: Math.ceil(setup.maxBytes() / 2),
      tellsCaughtUp: true,
      signal: this.#stop.signal
    })
    const checked = { ...common, prefetchesHere: true }
    this.#batches = parts.consume(
      assignment === undefined
        ? { ...checked, onMember: joined => this.#member = joined }
        : { ...checked, member: undefined, assignment }
    )
    this.#cursors = new Map(assignment?.cursors)
    this.#leastShard = parts.readers.router.topology.shardAt(0)
    this.#renew()
  }

  get #leaseMs (): number {
    return this.setup.options.leaseMs ?? intervals.memberAwayMs
  }

  /** Whether the client loses nothing but time if the session ends now. */
  get isExpendable (): boolean {
    return this.#requests === 0 && (this.isLapsed || this.#member === undefined)
  }

  /** Whether a poll asks for what this session delivers next. */
  continues (reply: number, options: SessionOptions, assignment?: FixedAssignment): boolean {
    // `from` applies only at the start, and a client may recompute it for each poll.
    const textOf = (it: SessionOptions): string => JSON.stringify({ ...it, from: undefined })
    if (this.isLapsed || textOf(options) !== textOf(this.setup.options)) return false
    return reply < this.#replies ||
      [...assignment?.cursors ?? []].every(([group, text]) => this.#cursors.get(group) === text)
  }

  /**
   * @param reply the number of the last reply that the client has
   * @throws the errors of the consumer, and LimitError. The session has then ended
   */
  poll (reply: number, waitMs: number): Promise<ApiReply> {
    return this.#whileHeld(async () => {
      try {
        if (reply >= this.#replies && this.#unsent === undefined) {
          const reading = this.#reading ??= this.#read()
          if (await settledWithin(reading, this.#parts.ports.timers, waitMs)) await reading
        }
        if (this.#ending !== undefined) throw interrupted()
        if (reply < this.#replies && this.#lastReply !== undefined) return this.#lastReply
        return this.#unsent === undefined ? this.emptyReply() : this.#nextReply(this.#unsent)
      } catch (error) {
        void this.end()
        throw errorCodeOf(error) === 'NAME_TAKEN' ? interrupted() : error
      }
    })
  }

  async #read (): Promise<void> {
    const { value: batch } = await this.#batches.next()
    if (batch === undefined) throw interrupted()
    if (this.setup.options.handlesResets !== true) resetNoticeOf.get(batch)?.assertHandled()
    this.#unsent = {
      batch,
      since: this.setup.now(),
      resets: [...batch.resets],
      changes: [...batch.changes],
      caughtUp: [...batch.caughtUp],
      cursors: [...cursorsOfBatch.get(batch)?.byGroup ?? []],
      parts: 0
    }
    this.#reading = undefined
  }

  emptyReply (): ApiReply {
    return this.#replyOf([], [], [], [], 0)
  }

  #nextReply (unsent: Unsent): ApiReply {
    const maxBytes = this.setup.maxBytes()
    const space = new ReplySpace(maxBytes)
    let isFull = false
    function take<T> (items: T[], jsonOf: (item: T) => string): string[] {
      const taken: string[] = []
      for (const item of items) {
        const json = jsonOf(item)
        isFull ||= !space.take(json)
        if (isFull) break
        taken.push(json)
      }
      items.splice(0, taken.length)
      return taken
    }
    const { batch, cursors: [...cursorsBefore] } = unsent
    const resets = take(unsent.resets, String)
    const changesBefore = [...unsent.changes]
    const changes = take(unsent.changes, jsonOfChange)
    this.#noteWork(unsent.since, changesBefore.slice(0, changes.length))
    const caughtUp = take(unsent.caughtUp, String)
    const cursors = take(unsent.cursors, ([group, text]) => `"${group}":"${text}"`)
    if (isFull && resets.length + changes.length + caughtUp.length + cursors.length === 0) {
      throw tooLarge(unsent, maxBytes)
    }
    for (const cursor of cursorsBefore.slice(0, cursors.length)) this.#cursors.set(...cursor)
    this.#replies++
    this.#leastShard = batch.numbering.least
    this.#isCaughtUp = !isFull && batch.isCaughtUp
    if (!isFull) {
      this.#unsent = undefined
      const opened = {
        reply: this.#replies,
        commit: (it => batch.commit(it)) as typeof batch.commit
      }
      this.#open = [...this.#open, opened].slice(-MAX_OPEN_BATCHES)
    }
    return this.#lastReply = this.#replyOf(resets, changes, caughtUp, cursors, unsent.parts++)
  }

  #noteWork (since: number, changes: readonly Change[]): void {
    if (changes.length === 0 || this.#member === undefined) return
    const { topology } = this.#parts.readers.router
    let groups = this.#work?.groups ?? 0n
    for (const shard of new Set(changes.map(change => change.shard))) {
      groups |= 1n << BigInt(topology.groupOf(shard))
    }
    this.#work = { since: this.#work?.since ?? since, groups }
  }

  #replyOf (
    resets: string[],
    changes: string[],
    caughtUp: string[],
    cursors: string[],
    part: number
  ): ApiReply {
    const { tokenOf, assignment } = this.setup
    const ofAssignment = `,"cursors":{${cursors.join()}},"part":${part},` +
      `"hasMoreParts":${this.#unsent !== undefined}`
    return okReply(
      `{"token":"${tokenOf(this.#replies, this.#work)}","changes":[${changes.join()}],` +
        `"resets":[${resets.join()}],"caughtUp":[${caughtUp.join()}],` +
        `"isCaughtUp":${this.#isCaughtUp},"leastShard":${this.#leastShard}` +
        `${assignment === undefined ? '' : ofAssignment}}`
    )
  }

  /**
   * Commits the batches that the client has received completely, up to this reply.
   * @throws LeaseLostError; the errors of ConsumedBatch.commit
   */
  commit (reply: number): Promise<void> {
    return this.#whileHeld(async () => {
      const last = this.#open.findLast(open => open.reply <= reply)
      if (last === undefined) return
      await last.commit({ timeoutMs: API_COMMIT_MS }).catch((error: unknown) => {
        if (errorCodeOf(error) !== 'SHARD_LOST') throw error
        throw new LeaseLostError('another member has taken over shards of this batch', 'maybe')
      })
      this.#open = this.#open.filter(open => open.reply > last.reply)
      if (last.reply === this.#replies) this.#work = undefined
    })
  }

  extend (): Promise<void> {
    return this.#whileHeld(async () => {})
  }

  /** A lease does not run while the client waits for a reply. */
  async #whileHeld<T> (request: () => Promise<T>): Promise<T> {
    this.#requests++
    this.#timer?.cancel()
    try {
      return await request()
    } finally {
      if (--this.#requests === 0 && this.#ending === undefined) this.#renew()
    }
  }

  #renew (): void {
    this.#timer = this.#parts.ports.timers.after(this.#leaseMs, () => this.#lapse())
  }

  #lapse (): void {
    this.#member?.resign(true)
    if (this.#work === undefined) return void this.discard()
    this.isLapsed = true
    this.#open = []
    this.#unsent = this.#lastReply = undefined
    this.#stop.abort()
    this.#timer = this.#parts.ports.timers.after(intervals.handOverMs, () => void this.discard())
  }

  /** Ends the session, and hands its shards to the other members. Never rejects. */
  leave (): Promise<void> {
    this.#member?.resign(false)
    return this.end()
  }

  /** Ends the session of a client that is not known to be alive. Never rejects. */
  discard (): Promise<void> {
    if (this.isLapsed || this.#work === undefined) this.#member?.forgetOpenWork()
    return this.end()
  }

  /**
   * Ends the session. Unless it has lapsed, its shards stay reserved for the member's next one.
   * Never rejects, and resolves once the redelivery of late work is arranged.
   */
  end (): Promise<void> {
    if (this.#ending !== undefined) return this.#ending
    this.#timer?.cancel()
    this.setup.onEnded()
    return this.#ending = this.#batches.return().then(() => {}, () => {})
  }
}

function interrupted (): UnavailableError {
  return new UnavailableError('the consumer was restarted or moved to another node. Poll again')
}

export function jsonOfChange (change: Change): string {
  const { key, fields, deleted, changed, version, shard, token, isPartial } = change
  return JSON.stringify(
    { key, fields: toJson(fields), deleted, changed, version, shard, token, isPartial }
  )
}

function tooLarge ({ changes: [change], cursors }: Unsent, maxBytes: number): LimitError {
  if (change !== undefined) {
    const remedy = 'leave its large fields out with filter.fields, or make it smaller. The ' +
      'consumer group does not move past it'
    return recordTooLarge(change.key, maxBytes, remedy)
  }
  return new LimitError(
    `the cursor of placement group ${cursors[0]?.[0]} does not fit into a message of ` +
      `${maxBytes} bytes. Raise max_payload of the NATS servers`
  )
}
