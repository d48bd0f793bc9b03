/**
 * Finds, replays and discards the dead letters of a consumer group (SPEC W8).
 *
 * A replay writes nothing to the cache, because a write would reach every consumer group and change
 * the record's writer. Instead, the group's coordinator passes the key to the member that owns its
 * shard. That member gives the current record to its handler, and deletes the dead letter if the
 * handler succeeds. So the dead letter shows the outcome, unless there was no record to deliver.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { UnavailableError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { fetchMembers, pausedShardsOf } from '../../pubsub/admin/consumer-groups.js'
import type { ReplayedLetter } from '../../pubsub/protocol/membership.js'
import type { SkipReason } from '../../pubsub/server/dead-letters.js'
import { deleteDeadLetter } from '../../pubsub/consumer/handle.js'
import { coordinatorsOf } from '../../pubsub/consumer/member.js'
import type { FoundRecord } from '../../pubsub/protocol/codecs.js'
import { RefusedRequest } from '../http.js'
import { readersOf, MAX_DASHBOARD_VALUE_CHARS } from './records.js'

const CHECK_MS = 200

const SKIPPED: Record<SkipReason, string> = {
  gone: 'The record has expired or was deleted, so this letter has the only copy. Write the ' +
    'record again, or discard the letter.',
  filtered: 'The filter of the group now skips this record, so the letter stays.'
}

export interface ListedLetter {
  readonly key: string
  readonly version: number
  readonly reason: string
  readonly attempts: number
  /** Whether the change that failed was a delete. */
  readonly isDelete: boolean
}

export interface LetterOwner {
  readonly cache: string
  readonly group: string
}

/** The letter that a viewer has seen. */
export type SeenLetter = LetterOwner & Pick<ListedLetter, 'key' | 'version'>

export type ReplayOutcome =
  /** `pending`: the consumer has not finished yet, and may still do so. */
  | { readonly outcome: 'handled' | 'pending' }
  | { readonly outcome: 'failed', readonly letter: ListedLetter }

/** Stored dead letters may lack the field `cache`. */
export function isLetterOf ({ cache, group }: LetterOwner, fields: Fields): boolean {
  return fields['group'] === group && (fields['cache'] ?? cache) === cache &&
    typeof fields['reason'] === 'string' &&
    typeof fields['attempts'] === 'number' && typeof fields['deleted'] === 'boolean'
}

/** @param record one that satisfies isLetterOf */
export function listedLetter ({ key, version, fields }: FoundRecord): ListedLetter {
  const reason = (fields['reason'] as string).slice(0, MAX_DASHBOARD_VALUE_CHARS)
  const isDelete = fields['deleted'] as boolean
  return { key, version, reason, attempts: fields['attempts'] as number, isDelete }
}

/** The dead-letter caches that the members of a group have reported to any node that answers. */
export async function letterCachesOf (
  cache: Cache,
  nodes: readonly string[],
  consumerGroup: string,
  signal: AbortSignal
): Promise<string[]> {
  const { requests } = readersOf(cache)
  const call = requests.begin({ timeoutMs: intervals.dashboardPollMs, signal })
  const replies = await Promise.all(
    nodes.map(node =>
      requests.ask(node, 'deadLetters', { cache: cache.name, consumerGroup }, call).catch(() => [])
    )
  )
  return [...new Set(replies.flat())].sort()
}

async function readLetter (letters: Cache, seen: SeenLetter): Promise<ListedLetter | undefined> {
  const found = Object.entries(await letters.versionsOf(seen.key) ?? {})
  const fields = Object.fromEntries(found.map(([name, { value }]) => [name, value]))
  if (!isLetterOf(seen, fields)) return undefined
  const version = Math.max(...found.map(([, field]) => field.version))
  return listedLetter({ key: seen.key, version, fields })
}

/** @throws RefusedRequest unless the letter is still the one that the viewer has seen */
async function readUnchanged (letters: Cache, seen: SeenLetter): Promise<ListedLetter> {
  const letter = await readLetter(letters, seen)
  if (letter === undefined) throw new RefusedRequest(404, 'This dead letter is gone.')
  if (letter.version !== seen.version) {
    throw new RefusedRequest(409, 'This key has failed again. Refresh, and read the new letter.')
  }
  return letter
}

/** @throws RefusedRequest; the errors of a write */
export async function discardLetter (letters: Cache, seen: SeenLetter): Promise<void> {
  await readUnchanged(letters, seen)
  await deleteDeadLetter(letters, seen.key, seen.version)
}

/** How long a dashboard waits for the outcome of a replay. The default retries take 1.5 s. */
const DASHBOARD_REPLAY_WAIT_MS = 5000

/**
 * Makes the group handle the key again, and waits a few seconds for the outcome.
 * @throws RefusedRequest if no consumer can take it, or there is no record to deliver; the errors
 *   of a read
 */
export async function replayLetter (
  cache: Cache,
  letters: Cache,
  seen: SeenLetter
): Promise<ReplayOutcome> {
  const { version, isDelete } = await readUnchanged(letters, seen)
  const askedMs = performance.now()
  await requestReplay(cache, letters.name, seen, { version, isDelete })
  while (performance.now() - askedMs < DASHBOARD_REPLAY_WAIT_MS) {
    await sleep(CHECK_MS, undefined, { ref: false })
    const letter = await readLetter(letters, seen)
    if (letter === undefined) return { outcome: 'handled' }
    if (letter.version !== seen.version) return { outcome: 'failed', letter }
    await assertNotSkipped(cache, seen, Math.ceil(performance.now() - askedMs))
  }
  return { outcome: 'pending' }
}

/** @throws RefusedRequest if a replica recently had no record to deliver for this replay */
async function assertNotSkipped (cache: Cache, seen: SeenLetter, withinMs: number): Promise<void> {
  const { router, requests } = readersOf(cache)
  const request = { cache: cache.name, consumerGroup: seen.group, key: seen.key, withinMs }
  const call = requests.begin({ timeoutMs: intervals.dashboardPollMs })
  const reasons = await Promise.all(
    router.nodes.map(node => requests.ask(node, 'skippedReplay', request, call).catch(() => null))
  )
  const reason = reasons.find(it => it !== null)
  if (reason !== undefined) throw new RefusedRequest(409, SKIPPED[reason])
}

async function requestReplay (
  cache: Cache,
  deadLetters: string,
  { group: consumerGroup, key }: SeenLetter,
  letter: ReplayedLetter
): Promise<void> {
  const readers = readersOf(cache)
  if (await pausedShardsOf(readers, consumerGroup, {}) > 0) {
    throw new RefusedRequest(409, 'The group is paused. Resume it first.')
  }
  const [coordinator] = coordinatorsOf(readers.router, consumerGroup)
  const members = await fetchMembers(readers, consumerGroup, {})
  if (coordinator === undefined || members === null) {
    throw new UnavailableError('the coordinator of the group does not answer')
  }
  const request = { cache: cache.name, consumerGroup, deadLetters, key, letter }
  const isTaken = members.some(({ isAway }) => !isAway) &&
    await readers.requests.ask(coordinator, 'replay', request)
  if (!isTaken) {
    throw new RefusedRequest(409, 'No consumer that handles these letters is running. Start one.')
  }
}
