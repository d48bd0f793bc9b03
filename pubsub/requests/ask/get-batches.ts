/**
 * Lets gets that are called at the same time share a request, because a request costs far more
 * than a key. A get whose shared request fails is asked for by itself, with the usual retries
 * and errors.
 */
import { groupedBy } from '../../../engine/base/grouped.js'
import { piecesOf } from '../../../engine/base/pieces.js'
import type { Fields } from '../../../engine/base/values.js'
import type { Call } from '../../../engine/calls/call.js'
import type { ReadContext } from '../../context.js'
import { decodeRows } from '../record-bytes.js'
import type { Asked } from '../request-protocol.js'

export interface WantedRecord {
  readonly key: string
  readonly group: number
  /** The replica to ask first, if it matters. */
  readonly first: string | undefined
}

interface WaitingGet extends WantedRecord {
  readonly resolve: (fields: Fields | undefined | Promise<Fields | undefined>) => void
}

/** @throws as RequestClient.askHolder */
export async function getAlone (
  { router, requests, limits }: ReadContext,
  { key, group, first }: WantedRecord,
  call: Call,
  part?: Asked<'get'>['part']
): Promise<Fields | undefined> {
  const request = { cache: router.cache, keys: [key], ...part && { part } }
  const rows = await requests.askHolder(router, group, 'get', request, call, first)
  return decodeRows(rows, 1, limits)[0]
}

export class GetBatches {
  #waiting: WaitingGet[] = []

  constructor (private readonly context: ReadContext) {}

  /** With the default timeout. Rejects as `getAlone`. */
  get ({ key, group, first }: WantedRecord): Promise<Fields | undefined> {
    return new Promise(resolve => {
      if (this.#waiting.push({ key, group, first, resolve }) > 1) return
      // Not a timer: writes that are called later must not leave before these gets.
      void Promise.resolve().then(() => this.#sendAll())
    })
  }

  #sendAll (): void {
    const { router, requests, limits } = this.context
    const call = requests.begin({})
    const byHolder = groupedBy(this.#waiting.splice(0), ({ group, first }) => {
      const holders = router.holders(group)
      return first !== undefined && holders.includes(first) ? first : holders[0]
    })
    for (const [holder, gets] of byHolder) {
      for (const some of piecesOf(gets, limits.maxKeysPerGet)) void this.#send(holder, some, call)
    }
  }

  /** It never rejects. */
  async #send (holder: string | undefined, gets: readonly WaitingGet[], call: Call): Promise<void> {
    const { router, requests, limits } = this.context
    let left = gets
    if (holder !== undefined && gets.length > 1) {
      const request = { cache: router.cache, keys: gets.map(({ key }) => key) }
      const nodes = Math.min(...gets.map(({ group }) => router.holders(group).length))
      const found = await requests.ask(holder, 'get', request, call, { nodes })
        .then(rows => decodeRows(rows, gets.length, limits)).catch(() => [])
      found.forEach((fields, i) => gets[i]?.resolve(fields))
      left = gets.slice(found.length)
    }
    for (const get of left) get.resolve(getAlone(this.context, get, call))
  }
}
