/**
 * Checks that run with every step of a process, or that hook into its calls: queue sizes,
 * heartbeats and the polling of consumers. Every queue must stay within its bound at every step,
 * and be empty at rest (SPEC B1).
 */
import type { Limits } from '../../engine/limits.js'
import type { Inside } from '../../node/wiring.js'
import { ShardReader, type ReadResult } from '../../pubsub/consumer/shard-reader.js'
import { cachesOf, decodeHeartbeat, type Member } from '../../replication/membership/heartbeat.js'
import { MAX_PARTIAL_MESSAGES } from '../../replication/transport/envelope.js'
import { Messenger } from '../../replication/transport/messenger.js'
import { Violation } from './findings.js'
import { patch, type Undo } from './patch.js'
import type { Environment } from './world-interfaces.js'
import type { SentMessage } from './world-network.js'

/*
 * Separates the periodic requests of consumer group members from other messages. Like the
 * heartbeats of nodes they continue in an idle cluster, so the checks for idleness ignore them
 * (SPEC R5).
 */

const PERIODIC: ReadonlySet<unknown> = new Set(['beat', 'starts'])

const waiting = new WeakMap<Messenger, number>()
/** The subjects of their replies. */
const inboxes = new Set<string>()
let isSending = false

/** Watches all processes until it is undone. Watching changes nothing. */
export function watchMemberHeartbeats (): Undo {
  inboxes.clear()
  return patch(
    Messenger.prototype,
    'request',
    original =>
      function (this: Messenger, subject, value, ...rest) {
        if (!PERIODIC.has((value as { op?: unknown } | null)?.op)) {
          return original.call(this, subject, value, ...rest)
        }
        const count = (more: number): unknown => waiting.set(this, memberHeartbeatsOf(this) + more)
        count(1)
        isSending = true
        const answer = original.call(this, subject, value, ...rest)
        isSending = false
        answer.then(() => count(-1), () => count(-1))
        return answer
      }
  )
}

/** Must be called for each message as it is sent. Also true for the replies. */
export function isMemberHeartbeat ({ subject, replyTo = '' }: SentMessage): boolean {
  if (isSending) inboxes.add(replyTo)
  return inboxes.has(replyTo) || inboxes.has(subject)
}

/** Counts the unanswered requests of a process that are member heartbeats. */
function memberHeartbeatsOf (messenger: Messenger): number {
  return waiting.get(messenger) ?? 0
}

/** Called after every step of a process, so the check has to be cheap. */
export function checkBounds (
  machine: string,
  inside: Inside | undefined,
  limits: Limits
): void {
  if (inside === undefined) return
  const { messenger, membership, caches, replicas } = inside
  assertWithin(
    machine,
    'requests waiting',
    messenger.requestsWaiting,
    limits.maxRequestsInFlight + limits.maxWritesInFlight
  )
  assertWithin(machine, 'partial messages', messenger.partialMessages, MAX_PARTIAL_MESSAGES)
  assertWithin(
    machine,
    'writes on their way',
    caches.writesInFlight,
    limits.maxWritesInFlight * replicas.size + limits.maxWritesInFlight
  )
  assertWithin(machine, 'members', membership.members.size, limits.maxMembers)
  for (const [cache, { replicator }] of replicas) {
    const { keptBatches, keptBytes, ackWaiters } = replicator.queues
    assertWithin(
      machine,
      `${cache}: kept batches`,
      keptBatches,
      limits.maxResendBatches * replicator.shape.groups
    )
    assertWithin(
      machine,
      `${cache}: kept bytes`,
      keptBytes,
      limits.maxResendBytes + limits.maxDeltaBytes
    )
    assertWithin(
      machine,
      `${cache}: writers waiting for replicas`,
      ackWaiters,
      limits.maxAckWaiters
    )
    for (const shard of replicator.shards.residents()) {
      const { pendingEntries, deadEntries } = shard
      const maxDead = (limits.minHolesToPack + 1) * shard.liveEntries // SPEC E12
      // Building the message for every shard would cost more than the check.
      if (pendingEntries <= limits.maxPendingEntries && deadEntries <= maxDead) continue
      const where = `shard ${shard.shard} of ${cache}`
      assertWithin(machine, `pending entries in ${where}`, pendingEntries, limits.maxPendingEntries)
      assertWithin(machine, `dead entries in ${where}`, deadEntries, maxDead)
    }
  }
}

/** Describes the non-empty queues of a machine that should be at rest, or returns null. */
export function notAtRest (machine: string, inside: Inside | undefined): string | null {
  if (inside === undefined) return null
  const { messenger, caches, replicas } = inside
  const left: string[] = []
  const note = (what: string, count: number): void => {
    if (count > 0) left.push(`${count} ${what}`)
  }
  note('requests without an answer', messenger.requestsWaiting - memberHeartbeatsOf(messenger))
  note('writes on their way', caches.writesInFlight)
  for (const [cache, replica] of replicas) {
    const { replicator } = replica
    note(`writers of ${cache} that wait for replicas`, replicator.queues.ackWaiters)
    note(`batches of ${cache} heard of and not merged`, replicator.inbox.lag)
    note(`bytes of ${cache} not stored`, replica.unstoredBytes)
    if (replicator.queues.unpublished) left.push(`unpublished deltas of ${cache}`)
    for (const shard of replicator.shards.residents()) {
      note(`pending entries in shard ${shard.shard} of ${cache}`, shard.pendingEntries)
    }
  }
  return left.length === 0 ? null : `${machine}: ${left.join(', ')}`
}

/** Counts that could grow with the number of consumers and clients of a node. */
export interface ResourceCounts {
  readonly timers: number
  readonly cursors: number
  readonly queued: number
}

export function resourceCountsOf (
  { inside, process }: {
    readonly inside: Inside | undefined,
    readonly process: { readonly timers: number } | undefined
  }
): ResourceCounts {
  const { messenger, caches, replicas } = inside ?? {}
  const replicators = [...replicas?.values() ?? []].map(({ replicator }) => replicator)
  return {
    timers: process?.timers ?? 0,
    cursors: replicators.reduce(
      (sum, { shards, held }) =>
        sum + shards.cursors.of(held.all.flatMap(group => shards.topology.shardsOf(group))).length,
      0
    ),
    queued: (messenger?.requestsWaiting ?? 0) + (messenger?.partialMessages ?? 0) +
      (caches?.writesInFlight ?? 0) +
      replicators.reduce((sum, { queues }) => sum + queues.ackWaiters, 0)
  }
}

function assertWithin (machine: string, what: string, value: number, bound: number): void {
  if (value > bound) {
    throw new Violation(
      'queues stay within their bounds',
      `${machine}: ${what}: ${value}, at most ${bound} are allowed`
    )
  }
}

/*
 * A consumer whose poll returns nothing must pause before it polls again (SPEC C12). Without the
 * pause it would keep a replica busy with back-to-back requests until there is a change to deliver.
 */

/** A request that follows an answer within this time counts as sent without a pause. */
const NO_PAUSE_MS = 5
/**
 * Some empty polls in a row are legitimate: one for each dirty shard at each of its replicas, while
 * more hints arrive.
 */
const MAX_EMPTY_POLLS = 200

interface PollHistory {
  emptyPolls: number
  answeredMs: number
}

/** Watches all consumers until it is undone. It changes nothing, not even the timing of a step. */
export function watchPolling (nowMs: () => number, fail: (detail: string) => void): Undo {
  const readers = new WeakMap<ShardReader, PollHistory>()
  return patch(
    ShardReader.prototype,
    'read',
    original =>
      function (this: ShardReader, limit: number): Promise<ReadResult> {
        const history = readers.get(this) ?? { emptyPolls: 0, answeredMs: -Infinity }
        readers.set(this, history)
        if (nowMs() - history.answeredMs > NO_PAUSE_MS) history.emptyPolls = 0
        const reading = original.call(this, limit)
        reading.then(({ changes, resets }) => {
          history.emptyPolls = changes.length + resets.length > 0 ? 0 : history.emptyPolls + 1
          history.answeredMs = nowMs()
          if (history.emptyPolls > MAX_EMPTY_POLLS) {
            fail(
              `${history.emptyPolls} polls in a row brought nothing, each at once after the last`
            )
          }
        }, () => {})
        return reading
      }
  )
}

/*
 * Each member in a membership view matches the state of its node at the time of that heartbeat
 * (SPEC R35), even if earlier heartbeats were lost, late or duplicated. The expected state is taken
 * from the replicators as the heartbeat is sent, so the check does not depend on the compact
 * encoding.
 */

/** The number of heartbeats remembered for each incarnation. An older one is not checked. */
const KEPT_HEARTBEATS = 256

/** For each world: what a node held, by incarnation and heartbeat count. */
const SENT_HOLDINGS = new WeakMap<Environment, Map<string, string>>()

/** Records the heartbeats that a process sends, and checks those that it receives. */
export function watchHeartbeats (world: Environment, machine: string, inside: Inside): void {
  const sent = SENT_HOLDINGS.get(world) ?? new Map<string, string>()
  SENT_HOLDINGS.set(world, sent)
  patch(inside.messenger, 'send', send => (subject, kind, value) => {
    const heartbeat = kind === 'heartbeat' ? decodeHeartbeat(value, world.limits) : undefined
    if (heartbeat !== undefined) {
      const { incarnation, count, since } = heartbeat
      if (since > 0) world.coverage.hit('partial-heartbeat')
      const caches = Object.fromEntries(
        [...inside.replicas].map(([cache, { replicator }]) => [cache, replicator.describe()])
      )
      sent.set(`${incarnation} ${count}`, holdingsOf({ caches: cachesOf(caches) }))
      sent.delete(`${incarnation} ${count - KEPT_HEARTBEATS}`)
    }
    if (kind === 'hello' && Object.hasOwn(value as object, 'of')) world.coverage.hit('base-missing')
    return send.call(inside.messenger, subject, kind, value)
  })
  inside.membership.onHeartbeat(member => {
    const truth = sent.get(`${member.incarnation} ${member.count}`)
    if (truth === undefined || truth === holdingsOf(member)) return
    world.fail(
      'a heartbeat is heard as its node described itself',
      `${machine} has heartbeat ${member.count} of ${member.id} as ${holdingsOf(member)}, ` +
        `and that said ${truth}`
    )
  })
}

function holdingsOf ({ caches }: Pick<Member, 'caches'>): string {
  let text = ''
  for (const [cache, { isStored, keepsFetched, held }] of Object.entries(caches)) {
    text += `${cache} ${isStored} ${keepsFetched}: `
    for (const [group, { phase, sequence, root, cursorRoot }] of held) {
      text += `${group} ${phase} ${sequence} ${root} ${cursorRoot}; `
    }
  }
  return text
}
