/**
 * The public API of one node, without a transport: it maps a request in JSON to a reply in JSON.
 *
 * Any node takes any request. Only consumers have state, which is a session (session.ts) on one
 * node. Their token names that node, and the others forward the request to it. If it does not
 * answer, the node that has the request starts a new session for the same member.
 */
import { forEachConcurrently } from '../../engine/async/concurrency.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { describe } from '../../engine/checks/arguments.js'
import { decodeCursor, isStart } from '../../engine/cursor.js'
import { BadRequestError, BusyError, ClosedError, LeaseLostError, LimitError,
  NobodyListensError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { runInSlices, timeSlicerOf } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { isRetryable } from '../../pubsub/client/request-client.js'
import { commitsOf } from '../../pubsub/consumer/commits.js'
import { moveGroupBack, COMMIT_RETRY_MS } from '../../pubsub/consumer/member.js'
import { checkGroup, type FixedAssignment } from '../../pubsub/consumer/options.js'
import { ConsumerReport } from '../../pubsub/consumer/scope.js'
import { checkTexts, cursorsSince, joinTexts, textOfCursors,
  type ShardCursor } from '../../pubsub/cursors.js'
import { defaultWriteTimeoutMs } from '../../replication/deltas/write-concern.js'
import { tokenOfGroup } from '../../replication/transport/subjects.js'
import type { Cache } from '../cache/cache.js'
import { consumerPartsOf, putPartsOf, type ConsumerParts,
  type PutParts } from '../cache/internals.js'
import { DONE, RecordCalls } from './records.js'
import { checkRequest, isConsumerOperation, operationsOf, type ConsumerOperation,
  type OperationName, type Operations, type RequestOf, type WriteItem } from './schemas.js'
import { Session, API_COMMIT_MS, type OpenWork, type SessionOptions } from './session.js'
import { errorBodyOf, errorReply, okReply, parseBody, type ApiReply } from './wire.js'

export interface ApiRequest {
  readonly cache: string
  readonly operation: OperationName
  /** For the operations of consumers: the consumer group, as a token of a subject. */
  readonly group?: string | undefined
  readonly body: Uint8Array
  /** Whether another node has passed it on. It is then not passed on again. */
  readonly isForwarded?: boolean
}

export interface ApiOptions {
  readonly node: string
  readonly caches: readonly Cache[]
  readonly limits: Limits
  readonly ports: Ports
  /** The most bytes of a request or reply. */
  readonly maxBytes: () => number
  /** Passes a request to another node. Rejects with NobodyListensError if that node is gone. */
  readonly forward: (node: string, request: ApiRequest, timeoutMs: number) => Promise<ApiReply>
}

interface ServedCache {
  readonly cache: Cache
  readonly parts: ConsumerParts
  readonly records: RecordCalls
}

/** The consumer group that a request is for. */
interface GroupCall {
  readonly request: ApiRequest
  readonly parts: ConsumerParts
  readonly group: string
  /** A hash of the cache and the group, with which their tokens end. */
  readonly scope: string
  /** The cluster time, as a version. */
  readonly now: () => number
}

interface Token {
  readonly member: string
  readonly node: string
  readonly session: string
  readonly reply: number
  readonly work: OpenWork | undefined
}

const TOKEN =
  /^(\w{1,32})\.([\w-]{1,64})\.(\w{1,32})\.(\d{1,15})\.(\w+)(?:\.(\d{1,16})\.([\da-f]+))?$/

/** How long a poll waits for changes by default. */
const API_WAIT_MS = 1000
/** How much longer than the call itself a node waits for the node that it forwarded it to. */
const API_FORWARD_MS = 2000

export class Api {
  readonly #options: ApiOptions
  readonly #operations: Operations
  readonly #caches = new Map<string, ServedCache>()
  /** By `sessionKey`, the oldest first. */
  readonly #sessions = new Map<string, Session>()
  #requests = 0
  #requestBytes = 0
  #isClosed = false

  constructor (options: ApiOptions) {
    this.#options = options
    this.#operations = operationsOf(options.limits)
    for (const cache of options.caches) this.add(cache)
  }

  add (cache: Cache): void {
    const parts = consumerPartsOf.get(cache) as ConsumerParts
    const records = new RecordCalls(cache, parts.readers, this.#options.maxBytes)
    this.#caches.set(cache.name, { cache, parts, records })
  }

  /** Call it before the cache closes, which ends its consumers. */
  remove (cache: string): void {
    this.#caches.delete(cache)
    for (const [key, session] of this.#sessions) {
      if (key.startsWith(`${cache} `)) void session.discard()
    }
  }

  /** Never rejects. */
  async handle (request: ApiRequest): Promise<ApiReply> {
    const { length } = request.body
    this.#requests++
    this.#requestBytes += length
    try {
      this.#assertCapacity(length)
      // Requests that arrive together must not keep the node from sending its heartbeats.
      const reply = await timeSlicerOf(this.#options.ports).run(() => this.#answer(request))
      if (reply.body.length <= this.#options.maxBytes()) return reply
      throw new LimitError('the reply does not fit into a message. Ask for less at a time')
    } catch (error) {
      return errorReply(errorBodyOf(error))
    } finally {
      this.#requests--
      this.#requestBytes -= length
    }
  }

  #assertCapacity (bytes: number): void {
    const { node, maxBytes, limits: { maxApiRequests, maxApiRequestBytes } } = this.#options
    if (bytes > maxBytes()) {
      throw new LimitError(
        `the request has ${bytes} bytes, and at most ${maxBytes()} are allowed. Send less at a time`
      )
    }
    if (this.#requests > maxApiRequests || this.#requestBytes > maxApiRequestBytes) {
      throw new BusyError(`node ${node} has too many requests in progress. Try again shortly`)
    }
  }

  async #answer (request: ApiRequest): Promise<ApiReply> {
    const { operation, cache: name } = request
    const served = this.#caches.get(name)
    if (this.#isClosed) throw new ClosedError(`node ${this.#options.node}`)
    if (served === undefined) throw new BadRequestError(`there is no cache ${describe(name)}`)
    const { cache, parts, records } = served
    const json = parseBody(request.body)
    const checked = <Name extends OperationName>(of: Name): RequestOf<Name> =>
      checkRequest(this.#operations[of].request, json)
    if (isConsumerOperation(operation)) {
      const group = groupOfToken(request.group ?? '', this.#options.limits)
      const scope = hash32(`${name} ${group}`).toString(36)
      const call = { request, parts, group, scope, now: (putPartsOf.get(cache) as PutParts).now }
      return await (operation === 'poll'
        ? this.#poll(call, checked(operation))
        : this.#withLease(call, operation, checked(operation)))
    }
    switch (operation) {
      case 'write':
        return await records.write(checked(operation))
      case 'get':
        return await records.get(checked(operation))
      case 'getMany':
        return await records.getMany(checked(operation))
      case 'scan':
      case 'query':
        return await records.page(checked(operation))
      case 'shardOf':
        return okReply(
          JSON.stringify({ shards: checked(operation).keys.map(key => cache.shardOf(key)) })
        )
      case 'describe': {
        checked(operation)
        const { shards, groups: placementGroups } = parts.readers.router.topology.shape
        const maxMessageBytes = this.#options.maxBytes()
        return okReply(JSON.stringify({ shards, placementGroups, maxMessageBytes }))
      }
      default:
        await records.writeOne({ ...checked(operation), op: operation } as WriteItem)
        return DONE
    }
  }

  async #poll (call: GroupCall, poll: RequestOf<'poll'>): Promise<ApiReply> {
    const { token: text, waitMs = API_WAIT_MS, cursors, ...options } = poll
    const assignment = assignmentOf(call, options.placementGroups, cursors)
    if (typeof text !== 'string') {
      const session = this.#open(call, this.#drawId(), options, assignment)
      // A member joins only once its client has a token. Otherwise a lost reply would leave a
      // member behind that keeps its shards for a whole lease.
      return assignment === undefined ? session.emptyReply() : await session.poll(0, waitMs)
    }
    const token = parseToken(text, call)
    const isElsewhere = this.#isElsewhere(token, call)
    if (isElsewhere) {
      const reply = await this.#forward(token, call, waitMs).catch(() => undefined)
      if (reply !== undefined) return reply
    }
    const session = this.#sessions.get(sessionKey(call, token.member))
    const isKnown = session?.setup.id === token.session
    if (isKnown && session.continues(token.reply, options, assignment)) {
      return await session.poll(token.reply, waitMs)
    }
    if (session?.isLapsed === true) await session.end()
    // A poll ends the work on earlier replies, and the client's commit may never have arrived.
    if (!isKnown) await redeliverSince(call, token.work)
    const opened = this.#open(call, token.member, options, assignment)
    // The wait for a silent node has used up the client's time.
    return isElsewhere ? opened.emptyReply() : await opened.poll(0, waitMs)
  }

  /** @throws BusyError; the errors of the options */
  #open (
    call: GroupCall,
    member: string,
    options: SessionOptions,
    assignment: FixedAssignment | undefined
  ): Session {
    const { node, maxBytes, limits: { maxApiSessions } } = this.#options
    if (this.#isClosed) throw new ClosedError(`node ${node}`)
    const [key, id, sessions] = [sessionKey(call, member), this.#drawId(), this.#sessions]
    const replaced = sessions.get(key) ??
      (sessions.size < maxApiSessions ? null : sessions.values().find(it => it.isExpendable))
    if (replaced === undefined) {
      throw new BusyError(
        `node ${node} already runs ${maxApiSessions} consumers for clients of the API. Try ` +
          'again, or add nodes'
      )
    }
    const session = new Session(call.parts, {
      id,
      group: call.group,
      member,
      options,
      assignment,
      maxBytes,
      now: call.now,
      tokenOf: (reply, work) =>
        [member, node, id, reply, call.scope, ...work ? [work.since, work.groups.toString(16)] : []]
          .join('.'),
      onEnded: () => void sessions.delete(key)
    })
    void replaced?.discard()
    sessions.set(key, session)
    return session
  }

  async #withLease (
    call: GroupCall,
    operation: Exclude<ConsumerOperation, 'poll'>,
    { token: text, cursors }: RequestOf<'commit'>
  ): Promise<ApiReply> {
    if ((text === undefined) === (cursors === undefined)) {
      throw new BadRequestError('a commit takes either a token or cursors')
    }
    if (text === undefined) return await commitCursors(call, cursors ?? {})
    const token = parseToken(text, call)
    // After `extend` the client may go on working, so its work is not over yet.
    const isWorkOver = operation !== 'extend'
    if (this.#isElsewhere(token, call)) {
      const callMs = operation === 'commit' ? API_COMMIT_MS : 0
      return await this.#forward(token, call, callMs).catch(async (error: unknown) => {
        if (isWorkOver) await redeliverSince(call, token.work)
        if (!(error instanceof NobodyListensError)) throw error
        throw new LeaseLostError(`node ${token.node}, which ran this consumer, is gone`)
      })
    }
    const session = this.#sessions.get(sessionKey(call, token.member))
    if (session?.setup.id !== token.session || session.isLapsed) {
      const isKnown = session?.setup.id === token.session
      if (isWorkOver) await (isKnown ? session.end() : redeliverSince(call, token.work))
      throw new LeaseLostError('the lease has lapsed, or the consumer was restarted')
    }
    await (operation === 'commit' ? session.commit(token.reply) : session[operation]())
    return DONE
  }

  #isElsewhere ({ node }: Token, { request }: GroupCall): boolean {
    return node !== this.#options.node && request.isForwarded !== true
  }

  #forward ({ node }: Token, { request }: GroupCall, callMs: number): Promise<ApiReply> {
    return this.#options.forward(node, request, callMs + API_FORWARD_MS)
  }

  #drawId (): string {
    const { random } = this.#options.ports
    return random.uint32().toString(36) + random.uint32().toString(36)
  }

  /** Refuses further requests. Call it before the caches close, which ends the consumers. */
  close (): void {
    this.#isClosed = true
    for (const session of this.#sessions.values()) void session.discard()
  }
}

function sessionKey ({ request, group }: GroupCall, member: string): string {
  return `${request.cache} ${member} ${group}`
}

/** @throws BadRequestError */
function parseToken (text: string, { scope }: GroupCall): Token {
  const [, member = '', node = '', session = '', reply, ofToken, since, groups] =
    TOKEN.exec(text) ?? []
  const work = since === undefined ? since : { since: Number(since), groups: BigInt(`0x${groups}`) }
  if (ofToken === scope) return { member, node, session, reply: Number(reply), work }
  throw new BadRequestError(
    `token must be the token of a poll of this cache and consumer group, got ${describe(text)}`
  )
}

/**
 * Only one spelling is accepted, so that a permission on the subject is one on the group.
 * @throws BadRequestError; the errors of checkGroup
 */
function groupOfToken (token: string, limits: Limits): string {
  let group: string | undefined
  try {
    group = decodeURIComponent(token)
  } catch {
    // The message below covers this too.
  }
  if (group === undefined || tokenOfGroup(group) !== token) {
    throw new BadRequestError(
      `the consumer group ${describe(token)} is not escaped correctly. Write each byte other ` +
        "than letters, digits, '-' and '_' as %XX, in upper case"
    )
  }
  checkGroup(group, limits)
  return group
}

/**
 * Arranges the redelivery of late work whose session is gone. Another member may have had its
 * shards meanwhile, because a reservation ends with the lease, or with the node that coordinated
 * the group. The cursors of the work are gone too. But only a record that was written after it was
 * read can have been overwritten with an older state, so the group moves back by time. Never
 * rejects.
 */
async function redeliverSince (call: GroupCall, work: OpenWork | undefined): Promise<void> {
  const { group: consumerGroup, now, parts: { readers, ports } } = call
  const { router, requests, limits, pace } = readers
  // No other member can have taken over within one heartbeat.
  if (work === undefined || now() - work.since < pace().heartbeatMs * VERSION_UNITS_PER_MS) return
  // A write has its time from its writer, and may have been on its way since then.
  const since = Math.max(0, work.since - defaultWriteTimeoutMs(pace()) * VERSION_UNITS_PER_MS)
  const commits = commitsOf(readers, consumerGroup, {})
  const isRead = ([shard, bytes]: ShardCursor): boolean =>
    !isStart(decodeCursor(bytes, shard, limits))
  const moveBack = async (group: number): Promise<void> => {
    const committed = await commits.readInSync(group, requests.begin({}))
    const earlier = await cursorsSince(
      readers,
      committed.filter(isRead).map(([shard]) => shard),
      since,
      request => requests.askReplica(router, group, 'seek', request, requests.begin({}))
    )
    await moveGroupBack(readers, commits, earlier.filter(isRead))
  }
  const groups = [...router.topology.allGroups()].filter(it => (work.groups >> BigInt(it) & 1n) > 0)
  const moving = forEachConcurrently(groups, limits.maxGetsInFlight, async group => {
    const untilMs = ports.clock.monotonicMs() + intervals.handOverMs
    for (;;) {
      try {
        return await moveBack(group)
      } catch (error) {
        if (!isRetryable(error) || ports.clock.monotonicMs() >= untilMs) {
          const shards = router.topology.shardsOf(group)
          return new ConsumerReport(readers, consumerGroup).commitFailed(shards, error)
        }
      }
      await pause(ports.timers, COMMIT_RETRY_MS)
    }
  })
  await settledWithin(moving, ports.timers, API_FORWARD_MS)
}

/* Explicit mode: the caller assigns the placement groups, and keeps the cursors. */

type CursorsByGroup = Readonly<Record<string, unknown>>

/** @throws BadRequestError; the errors of checkTexts */
function assignmentOf (
  { parts }: GroupCall,
  given: readonly number[] | undefined,
  cursors: CursorsByGroup | undefined
): FixedAssignment | undefined {
  if (given === undefined && cursors === undefined) return undefined
  if (given === undefined) throw new BadRequestError('cursors need placementGroups')
  const { groups: count } = parts.readers.router.topology.shape
  if (given.some(group => group >= count)) {
    throw new BadRequestError(`placementGroups must be numbers from 0 to ${count - 1}`)
  }
  const groups = new Map(given.map(group => [String(group), group]))
  const texts = checkTexts(
    Object.values(cursors ?? {})
      .map(it => it === 'earliest' ? textOfCursors(parts.readers.router, []) : it),
    'cursors',
    'cursors'
  )
  const byGroup = Object.keys(cursors ?? {}).map((name, i): [number, string] => {
    const group = groups.get(name)
    if (group !== undefined) return [group, texts[i] as string]
    throw new BadRequestError(`cursors has ${describe(name)}, which is not in placementGroups`)
  })
  return { groups: [...groups.values()], cursors: new Map(byGroup) }
}

/** @throws CursorError; the errors of Commits.write */
async function commitCursors (
  { parts: { readers }, group }: GroupCall,
  given: CursorsByGroup
): Promise<ApiReply> {
  const { router: { cache, topology }, requests, limits } = readers
  const texts = checkTexts(Object.values(given), 'cursors', 'cursors')
  const cursors = await runInSlices(joinTexts(texts, { cache, topology }, limits), readers)
  const call = requests.begin({ timeoutMs: API_COMMIT_MS })
  await commitsOf(readers, group, {}).write([...cursors ?? []], call)
  return DONE
}
