/**
 * Concurrent gets share a request, because a request costs far more than a key. If the shared
 * request fails, each get is sent separately, with the usual retries and errors.
 */
import { groupedBy } from '../../../engine/base/grouped.js'
import { chunksOf } from '../../../engine/base/pieces.js'
import type { Fields } from '../../../engine/base/values.js'
import type { Call } from '../../../engine/calls/call.js'
import type { ReadContext } from '../../context.js'
import { decodeRows } from '../record-bytes.js'
import type { RequestBody } from '../request-protocol.js'

export interface WantedRecord {
  readonly key: string
  readonly group: number
  /** The replica to ask first, if it matters. */
  readonly first: string | undefined
}

interface WaitingGet extends WantedRecord {
  readonly resolve: (fields: Fields | undefined | Promise<Fields | undefined>) => void
}

/** @throws the errors of RequestClient.askReplica */
export async function getAlone (
  { router, requests, limits }: ReadContext,
  { key, group, first }: WantedRecord,
  call: Call,
  part?: RequestBody<'get'>['part']
): Promise<Fields | undefined> {
  const request = { cache: router.cache, keys: [key], ...part && { part } }
  const rows = await requests.askReplica(router, group, 'get', request, call, first)
  return decodeRows(rows, 1, limits)[0]
}

export class GetBatches {
  #waiting: WaitingGet[] = []

  constructor (private readonly context: ReadContext) {}

  /** Uses the default timeout, and rejects with the errors of `getAlone`. */
  get ({ key, group, first }: WantedRecord): Promise<Fields | undefined> {
    return new Promise(resolve => {
      if (this.#waiting.push({ key, group, first, resolve }) > 1) return
      // A microtask, not a timer: writes that are called later must not be sent before these gets.
      void Promise.resolve().then(() => this.#sendAll())
    })
  }

  #sendAll (): void {
    const { router, requests, limits } = this.context
    const call = requests.begin({})
    const byReplica = groupedBy(this.#waiting.splice(0), ({ group, first }) => {
      const replicas = router.replicas(group)
      return first !== undefined && replicas.includes(first) ? first : replicas[0]
    })
    for (const [replica, gets] of byReplica) {
      for (const some of chunksOf(gets, limits.maxKeysPerGet)) void this.#send(replica, some, call)
    }
  }

  /** Never rejects. */
  async #send (replica: string | undefined, gets: readonly WaitingGet[], call: Call): Promise<void> {
    const { router, requests, limits } = this.context
    let left = gets
    if (replica !== undefined && gets.length > 1) {
      const request = { cache: router.cache, keys: gets.map(({ key }) => key) }
      const nodes = Math.min(...gets.map(({ group }) => router.replicas(group).length))
      const found = await requests.ask(replica, 'get', request, call, { nodes })
        .then(rows => decodeRows(rows, gets.length, limits)).catch(() => [])
      found.forEach((fields, i) => gets[i]?.resolve(fields))
      left = gets.slice(found.length)
    }
    for (const get of left) get.resolve(getAlone(this.context, get, call))
  }
}
