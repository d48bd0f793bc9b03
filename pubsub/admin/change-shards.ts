/**
 * Asks for a split or a merge (SPEC R61, R69). One node makes it, and the others have to follow.
 * So all nodes in view are asked first whether they have room for the heirs.
 */
import { pause } from '../../engine/base/pause.js'
import { besides } from '../../engine/calls/all-of.js'
import { abortedBy, unlessAborted, type Call } from '../../engine/calls/call.js'
import { MillpondError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { Timers } from '../../engine/ports.js'
import { readRetryMs } from '../../engine/timing.js'
import { BEFORE_OTHERS, type RequestClient } from '../requests/ask/request-client.js'
import type { Asked } from '../requests/request-protocol.js'

const BEGUN = 'the merge has started'

export interface ShardsWish {
  readonly how: 'split' | 'merge'
  readonly asked: Asked<'split'>
  /** The nodes that run the cache, in the order in which they are to be chosen. At least one. */
  readonly nodes: ReadonlyArray<{ readonly id: string }>
}

/** @throws as RequestClient.ask; UnavailableError where a node may lack room (nothing changed) */
export async function changeShards (
  requests: RequestClient,
  timers: Timers,
  wish: ShardsWish,
  call: Call
): Promise<void> {
  const node = await nodeToAsk(requests, wish, call)
  let awaited = await requests.ask(node, wish.how, wish.asked, call)
  for (let round = 1; awaited.length > 0; round++) {
    await unlessAborted(pause(timers, readRetryMs(round)), call.signal, 'maybe')
    const what = `${BEGUN}, and node ${node} will carry it out when it has the agreement of ` +
      awaited.join(', ')
    awaited = await requests.ask(node, wish.how, wish.asked, call).catch((error: unknown) => {
      if (error instanceof TimeoutError) throw new TimeoutError(what, call.timeoutMs)
      throw error instanceof MillpondError ? besides(error, BEGUN) : error
    })
  }
}

/** A node that has missed a change could have the wanted number, and take the work for done. */
async function nodeToAsk (
  requests: RequestClient,
  { asked, nodes }: ShardsWish,
  call: Call
): Promise<string> {
  // A silent node is treated like one that is away.
  const ids = nodes.map(({ id }) => id)
  const answers = await Promise.all(
    ids.map(id =>
      requests.ask<'outlook'>(id, 'outlook', asked, call, BEFORE_OTHERS)
        .then(outlook => [{ id, ...outlook }], () => [])
    )
  )
  // An abort has ended the questions as silence does.
  if (call.signal?.aborted === true) throw abortedBy(call.signal, 'no')
  const most = Math.max(...answers.flat().map(({ changes }) => changes))
  const latest = answers.flat().filter(({ changes }) => changes === most)
  const full = latest.find(({ lack }) => lack !== null)
  if (full !== undefined) throw new UnavailableError(`on node ${full.id}, ${full.lack}`)
  // One without room would come back with writes that its peers wait for, and cannot fetch.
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
