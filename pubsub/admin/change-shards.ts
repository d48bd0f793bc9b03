import { pause } from '../../engine/base/pause.js'
import { asPartialFailure } from '../../engine/calls/all-of.js'
import { abortedBy, unlessAborted, type Call } from '../../engine/calls/call.js'
import { MillpondError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { Timers } from '../../engine/ports.js'
import { readRetryMs } from '../../engine/timing.js'
import { WITH_FALLBACK, type RequestClient } from '../requests/ask/request-client.js'
import type { RequestBody } from '../requests/request-protocol.js'

const MERGE_STARTED = 'the merge has started'

export interface ShardChange {
  readonly how: 'split' | 'merge'
  readonly asked: RequestBody<'split'>
  /** The nodes that run the cache, in order of preference. Never empty. */
  readonly nodes: ReadonlyArray<{ readonly id: string }>
}

/**
 * @throws the errors of RequestClient.ask; UnavailableError if a node may lack capacity (nothing
 *   has changed then)
 */
export async function changeShards (
  requests: RequestClient,
  timers: Timers,
  change: ShardChange,
  call: Call
): Promise<void> {
  const node = await nodeToAsk(requests, change, call)
  let awaited = await requests.ask(node, change.how, change.asked, call)
  for (let round = 1; awaited.length > 0; round++) {
    await unlessAborted(pause(timers, readRetryMs(round)), call.signal, 'maybe')
    const what = `${MERGE_STARTED}, and node ${node} will carry it out when it has the agreement of ` +
      awaited.join(', ')
    awaited = await requests.ask(node, change.how, change.asked, call).catch((error: unknown) => {
      if (error instanceof TimeoutError) throw new TimeoutError(what, call.timeoutMs)
      throw error instanceof MillpondError ? asPartialFailure(error, MERGE_STARTED) : error
    })
  }
}

/**
 * Picks a node that has applied every earlier split and merge. A node that missed one could already
 * have the requested shard count, and would report the work as done.
 */
async function nodeToAsk (
  requests: RequestClient,
  { asked, nodes }: ShardChange,
  call: Call
): Promise<string> {
  // A node that does not answer is treated like one that is offline.
  const ids = nodes.map(({ id }) => id)
  const answers = await Promise.all(
    ids.map(id =>
      requests.ask<'outlook'>(id, 'outlook', asked, call, WITH_FALLBACK)
        .then(outlook => [{ id, ...outlook }], () => [])
    )
  )
  // An abort fails the requests too, and must not be mistaken for silent nodes.
  if (call.signal?.aborted === true) throw abortedBy(call.signal, 'no')
  const most = Math.max(...answers.flat().map(({ changes }) => changes))
  const latest = answers.flat().filter(({ changes }) => changes === most)
  const full = latest.find(({ lack }) => lack !== null)
  if (full !== undefined) throw new UnavailableError(`on node ${full.id}, ${full.lack}`)
  // An unchecked node that lacks capacity would return with writes that its peers wait for and
  // cannot fetch.
  const silent = ids.filter((_, at) => answers[at]?.length === 0)
  const [unasked] = [...silent, ...latest.flatMap(({ away }) => away)]
  if (unasked !== undefined && latest.some(({ isLarge }) => isLarge)) {
    throw new UnavailableError(
      `cannot check whether node ${unasked} has enough memory to split or merge the large ` +
        `shards of ${asked.cache}. Try again when it is back, or after millpond forget has ` +
        'removed it'
    )
  }
  return (latest[0] ?? nodes[0])?.id as string
}
