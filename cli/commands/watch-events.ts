/**
 * The watches of `millpond serve`, as server-sent events.
 *
 * Nothing is buffered for a client. A slow one is simply read for more slowly, and one that comes
 * back continues at the cursor of its last event. Either way it gets each changed record once, in
 * its current state, so a catch-up is never larger than the data.
 *
 * A cursor can exceed any header, so an event's id only names one that is kept here. If it is no
 * longer kept, the client gets the event `expired`.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { beginReply } from '../../dashboard/http.js'
import { dropOldest, setNewest } from '../../engine/base/collections.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import { BadRequestError } from '../../engine/errors.js'
import { jsonOfChange } from '../../node/api/session.js'
import { errorBodyOf } from '../../node/api/wire.js'
import type { Cache } from '../../node/cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/internals.js'
import { cursorsOfBatch, type BatchCursors } from '../../pubsub/consumer/positions.js'
import { asWatch } from '../../pubsub/consumer/watch.js'

const PARAMETERS: ReadonlySet<string> = new Set(['key', 'prefix', 'from'])

/** The cursors of the last events of one stream, by their ids. */
type History = Map<string, BatchCursors>

/** Watches of `millpond serve` that can be resumed after their connection has ended. */
const MAX_RESUMABLE_WATCHES = 128
/** The last events of a watch at which it can be resumed. Each retains a set of cursors. */
const MAX_RESUMABLE_EVENTS = 64
/** How often a quiet stream of server-sent events gets a comment, so that proxies keep it. */
const EVENT_STREAM_PING_MS = 15_000

export class WatchEvents {
  /** By cache and stream, the least recently used first. */
  readonly #histories = new Map<string, History>()

  /**
   * Resolves when the client has disconnected, or the watch has failed.
   * @throws for an invalid query, before anything is sent
   */
  async stream (
    cache: Cache,
    query: string,
    lastId: string | undefined,
    response: ServerResponse
  ): Promise<void> {
    const parts = consumerPartsOf.get(cache) as ConsumerParts
    const { key, prefix, from } = parseQuery(query)
    const resumed = this.#histories.get(`${cache.name} ${lastId?.split('.')[0]}`)?.get(lastId ?? '')
    const gone = new AbortController()
    const checked = parts.check({
      group: 'any',
      from: resumed === undefined ? from : () => resumed.whole,
      filter: key === undefined ? { prefix: prefix ?? '' } : { keys: [key] },
      tellsCaughtUp: true,
      signal: gone.signal
    })
    if (key !== undefined) cache.shardOf(key) // checks the key
    response.once('close', () => gone.abort())
    beginReply(response, 'text/event-stream').flushHeaders()
    const send = (event: string, data: string, id?: string): boolean =>
      response.write(`${id === undefined ? '' : `id: ${id}\n`}event: ${event}\ndata: ${data}\n\n`)
    const ping = setInterval(() => {
      if (!response.writableNeedDrain) response.write(':\n\n')
    }, EVENT_STREAM_PING_MS)
    const [stream, history] = [randomUUID(), new Map() as History]
    let [events, isReady] = [0, false]
    try {
      if (lastId !== undefined && resumed === undefined) send('expired', '{}')
      for await (const batch of parts.consume(asWatch(checked, key))) {
        const { changes, resets } = batch
        const becomesReady: boolean = batch.isCaughtUp && !isReady
        await batch.commit() // sends nothing, but lets the consumer forget its old cursors
        if (changes.length + resets.length === 0 && !becomesReady) continue
        const id = `${stream}.${++events}`
        history.set(id, cursorsOfBatch.get(batch) as BatchCursors)
        this.#keep(`${cache.name} ${stream}`, history)
        if (changes.length + resets.length > 0) {
          const json = `{"changes":[${
            changes.map(jsonOfChange).join()
          }],"resets":[${resets.join()}]}`
          send('changes', json, id)
        }
        if (becomesReady) send('ready', '{}', id)
        isReady ||= becomesReady
        if (response.writableNeedDrain) await once(response, 'drain', { signal: gone.signal })
      }
    } catch (error) {
      if (!gone.signal.aborted) send('failure', JSON.stringify(errorBodyOf(error)))
    } finally {
      clearInterval(ping)
      response.end()
    }
  }

  #keep (name: string, history: History): void {
    dropOldest(history, MAX_RESUMABLE_EVENTS)
    setNewest(this.#histories, name, history, MAX_RESUMABLE_WATCHES)
  }
}

/** @throws TypeError, BadRequestError */
function parseQuery (query: string) {
  const given: Partial<Record<string, string>> = Object.fromEntries(new URLSearchParams(query))
  assertKnown(given, PARAMETERS, 'watch')
  const { key, prefix, from = 'latest' } = given
  if (key !== undefined && prefix !== undefined) {
    throw new BadRequestError('a watch takes a key or a prefix, not both')
  }
  if (from !== 'earliest' && from !== 'latest') {
    throw new BadRequestError(`from must be earliest or latest, got ${describe(from)}`)
  }
  return { key, prefix, from }
}
