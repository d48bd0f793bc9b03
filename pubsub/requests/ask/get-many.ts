/**
 * Reads many records with few questions: keys that one node is to be asked for are gathered, and
 * asked for in pieces. Where large records fill an answer early, the rest is asked for
 * again. The keys of a node that does not answer are gathered anew, by their next holders. A node
 * that no longer holds all of them costs its piece one question per placement group.
 */
import type { Call, CallOptions } from '../../../engine/calls/call.js'
import { LimitError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { groupedBy } from '../../../engine/base/grouped.js'
import { listOf, piecesOf } from '../../../engine/base/pieces.js'
import { describe } from '../../../engine/checks/plain.js'
import { checkKey, type Fields } from '../../../engine/base/values.js'
import type { ReadContext } from '../../context.js'
import { decodeRows } from '../record-bytes.js'
import type { ReadReply } from '../request-protocol.js'
import { HERE, placeToRead } from './place-to-read.js'
import { BEFORE_OTHERS, mayBeAnswered } from './request-client.js'
import type { Replicator } from '../../../replication/replicator.js'

interface WantedKey {
  readonly key: string
  /** Where its record belongs among those that are found. */
  readonly index: number
  readonly group: number
  readonly holder: string | undefined
}
/** Keys that are asked for together, of the node that is asked first. */
interface Piece {
  readonly holder: string | undefined
  readonly asked: readonly WantedKey[]
}
/** A place for each distinct key. Undefined where there is no record. */
type Found = Array<Fields | undefined>

/**
 * @param local the replica on this node, when it runs the cache
 * @param keys checked ones (checkKeys)
 * @param options bound the whole of it
 * @returns per key its record, or undefined when there is none, in the order of the keys
 * @throws UnavailableError or TimeoutError when no holder of a key answers
 */
export async function getMany (
  readers: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  options: CallOptions = {}
): Promise<Array<Fields | undefined>> {
  const found: Found = []
  const distinct = [...new Set(keys)]
  const call = readers.requests.begin(options)
  if (readers.router.isUnheard) await readers.requests.heard(readers.router, call)
  const { limits, requests } = readers
  const elsewhere: WantedKey[] = []
  // A loop that asks for no keys gives way as well.
  const asked = keys.length === 0 ? [[]] : piecesOf(distinct, limits.maxKeysPerGet)
  for (const some of asked) {
    const readHere = (): WantedKey[] => missing(readers, local, some, found)
    elsewhere.push(...await requests.inTurn('getMany on this node', call, readHere))
  }
  const pieces = cut(readers, elsewhere)
  let lanes = Math.min(limits.maxGetsInFlight, pieces.length)
  // Heartbeats wait behind all replies that are on their way.
  const share = (): number => Math.ceil(limits.maxPollReplyBytes / lanes)
  let next = 0
  const lane = async (): Promise<void> => {
    for (let piece = pieces[next++]; piece !== undefined; piece = pieces[next++]) {
      await askFor(readers, piece, found, call, share)
    }
    lanes--
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  if (distinct.length === keys.length) return found
  const byKey = new Map(distinct.map((key, i) => [key, found[i]]))
  return keys.map(key => byKey.get(key))
}

/** @throws TypeError, ValueError, LimitError */
export function checkKeys (keys: unknown, limits: Limits): readonly string[] {
  if (!Array.isArray(keys)) throw new TypeError(`keys must be an array, got ${describe(keys)}`)
  if (keys.length > limits.maxKeysPerRead) {
    throw new LimitError(
      `${keys.length} keys in one read, at most ${limits.maxKeysPerRead} are allowed`
    )
  }
  return listOf(keys.length, i => checkKey(keys[i], limits)) // also visits holes
}

/** Takes what this node has, and names what others have to be asked for. */
function missing (
  readers: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  found: Found
): WantedKey[] {
  const { router } = readers
  const { topology } = router
  const elsewhere: WantedKey[] = []
  for (const key of keys) {
    const shard = topology.shardOf(key)
    const group = topology.groupOf(shard)
    const place = placeToRead(readers, local, key, group)
    if (place === HERE && local?.shards.mustWait(shard) !== true) {
      if (local !== undefined) local.keysRead++
      found.push(local?.shards.record(shard, key))
      continue
    }
    const holders = router.holders(group)
    const first = place === HERE ? router.here : place
    const holder = first !== undefined && holders.includes(first) ? first : holders[0]
    elsewhere.push({ key, index: found.push(undefined) - 1, group, holder })
  }
  return elsewhere
}

function cut (
  { limits }: ReadContext,
  asked: readonly WantedKey[]
): Piece[] {
  const byHolder = groupedBy(asked, ({ holder }) => holder)
  return [...byHolder].flatMap(([holder, all]) =>
    piecesOf(all, limits.maxKeysPerGet).map(some => ({ holder, asked: some }))
  )
}

async function askFor (
  readers: ReadContext,
  { holder, asked }: Piece,
  found: Found,
  call: Call,
  share: () => number
): Promise<void> {
  const { router, requests, limits } = readers
  const request = (keys: string[]) => ({ cache: router.cache, keys, maxBytes: share() })
  const answers = (node: string): boolean => !requests.silentIn(call).includes(node)
  if (holder !== undefined && answers(holder)) {
    try {
      await takeAll(
        asked,
        found,
        keys => requests.ask(holder, 'get', request(keys), call, BEFORE_OTHERS),
        limits
      )
      return
    } catch (error) {
      if (!mayBeAnswered(error)) throw error
    }
  }
  if (holder !== undefined && !answers(holder)) {
    const moved = asked.map(one => ({ ...one, holder: router.holders(one.group).find(answers) }))
    for (const piece of cut(readers, moved)) await askFor(readers, piece, found, call, share)
    return
  }
  // That holder has the last writes of this process, also where it refused another record.
  for (const [group, some] of groupedBy(asked, one => one.group)) {
    await takeAll(
      some,
      found,
      keys => requests.askHolder(router, group, 'get', request(keys), call, holder),
      limits
    )
  }
}

async function takeAll (
  asked: readonly WantedKey[],
  found: Found,
  ask: (keys: string[]) => Promise<ReadReply<'get'>>,
  limits: Limits
): Promise<void> {
  for (let left = asked; left.length > 0;) {
    const records = decodeRows(await ask(left.map(({ key }) => key)), left.length, limits)
    records.forEach((fields, i) => found[(left[i] as WantedKey).index] = fields)
    left = left.slice(records.length)
  }
}
