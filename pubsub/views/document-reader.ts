/** Follows a document. Each read fetches only the updates that earlier reads have not returned. */
import type { CallOptions } from '../../engine/calls/call.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadContext } from '../context.js'
import { HERE, replicaForKey } from '../requests/ask/place-to-read.js'
import type { ReadReply } from '../requests/request-protocol.js'

export interface DocumentUpdates {
  readonly updates: readonly Uint8Array[]
  /** The stored size of the whole document. */
  readonly bytes: number
  /**
   * Whether the replica lacks updates from an earlier read, because it is behind or they were lost.
   */
  readonly lacksEarlier: boolean
}

export class DocumentReader {
  /** Undefined until a read has found the document, or this process has begun to create it. */
  generation: number | undefined
  #known: ReadReply<'document'>['known'] = []
  #deletedAt = 0

  constructor (
    private readonly context: ReadContext,
    private readonly local: Replicator | undefined,
    readonly key: string,
    readonly field: string
  ) {}

  /**
   * @throws DocumentDeletedError, KindError or a RemoteError with their codes; the errors of a get
   */
  async read (options: CallOptions): Promise<DocumentUpdates> {
    const { context, context: { router, requests }, key, field } = this
    const call = requests.begin(options)
    if (router.isUndiscovered) await requests.heard(router, call)
    const group = router.topology.groupOfKey(key)
    const place = replicaForKey(context, this.local, key, group)
    const { generation, deletedAt, updates, bytes, known } = await requests.askReplica(
      router,
      group,
      'document',
      { cache: router.cache, key, field, generation: this.generation ?? null, known: this.#known },
      call,
      place === HERE ? router.here : place
    )
    const lasts = new Map(known.map(([epoch, origin, last]) => [`${epoch} ${origin}`, last]))
    const lacksEarlier = this.#known.some(([epoch, origin, last]) =>
      (lasts.get(`${epoch} ${origin}`) ?? 0) < last
    )
    this.#known = known
    this.#deletedAt = deletedAt
    if (generation !== null) this.generation = Math.min(generation, this.generation ?? Infinity)
    return { updates, bytes, lacksEarlier }
  }

  /** Makes the next read fetch the whole document. */
  rewind (): void {
    this.#known = []
  }

  /** The generation for an update. If the last read found no document, one begins at `now`. */
  generationToWrite (now: number): number {
    return this.generation ??= Math.max(now, this.#deletedAt)
  }
}
