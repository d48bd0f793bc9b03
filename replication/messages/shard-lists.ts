/**
 * Paging for lists that have a committed cursor or a state vector for each shard. A cache may have
 * millions of these, and each may take many kilobytes, because it lists incarnations. So a message
 * is bounded both in items and in bytes, and fits even if the network accepts only small messages.
 */
import { packIntoBatches } from '../../engine/base/pieces.js'
import type { Limits } from '../../engine/limits.js'

/** The last element is the encoded cursor or state vector. */
type ShardItem = readonly [...unknown[], Uint8Array]

type PageLimits = Pick<Limits, 'maxItemsPerRequest' | 'maxDiffReplyBytes'>

function bytesOf (item: ShardItem): number {
  return (item[item.length - 1] as Uint8Array).length
}

/**
 * Splits the list into as many requests as needed.
 * @param maxItems the most items in one request. Default: limits.maxItemsPerRequest
 */
export function splitIntoRequests<T extends ShardItem> (
  list: readonly T[],
  capacity: PageLimits,
  maxItems = capacity.maxItemsPerRequest
): T[][] {
  return packIntoBatches(list, bytesOf, { maxItems, maxBytes: capacity.maxDiffReplyBytes })
    .map(({ items }) => items)
}

/** The first items of the list, as many as fit into one message. */
export function asManyAsFit<T extends ShardItem> (list: Iterable<T>, capacity: PageLimits): T[] {
  const answer: T[] = []
  let bytes = 0
  for (const item of list) {
    if (answer.length >= capacity.maxItemsPerRequest || bytes >= capacity.maxDiffReplyBytes) break
    answer.push(item)
    bytes += bytesOf(item)
  }
  return answer
}

/** Whether a reply is a full page, so that the client has to ask for more. */
export function mayHaveMore (answer: readonly ShardItem[], capacity: PageLimits): boolean {
  return answer.length >= capacity.maxItemsPerRequest ||
    answer.reduce((sum, item) => sum + bytesOf(item), 0) >= capacity.maxDiffReplyBytes
}
