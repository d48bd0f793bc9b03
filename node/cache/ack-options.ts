/** The options that every write takes: how far it must get, and how long that may last. */
import type { WriteConcern } from '../../replication/deltas/write-concern.js'

export interface AckOptions {
  /**
   * How much must hold the write before the promise resolves: 'buffered' (one holder's memory),
   * 'durable' (its store), a number of replicas from 1 to those of the cache, 'majority' or 'all'
   * (in memory). `{ durable: … }` around a number, 'majority' or 'all' asks for that many stores.
   * The store of a node without a data directory is memory: there 'durable' promises no more than
   * 'buffered'. More is safer and slower: one holder costs one round trip, more replicas cost a
   * flush and a second round trip. Default 'buffered'.
   */
  readonly ack?: WriteConcern
  /**
   * How long the call may take, in milliseconds from 0 to 3,600,000, with all its attempts. Shorter
   * tells of trouble sooner; longer lets the write reach another holder when one is lost. A silent
   * holder is left after its share: the time divided by the holders, at most
   * `timing.requestTimeoutMs`, and twice that in each next round. Writes that wait for replicas,
   * increments without an `id` and durable operations stay with it until the failure timeout. With
   * 0 only this process can take the write, where it holds the record ready. Default 5000.
   */
  readonly timeoutMs?: number
  /**
   * Ends the call, with AbortedError, when aborted: a write that was sent may take effect all the
   * same.
   */
  readonly signal?: AbortSignal
}

export const ACK_OPTIONS = ['ack', 'timeoutMs', 'signal'] as const satisfies ReadonlyArray<
  keyof AckOptions
>
export const ACK: ReadonlySet<string> = new Set(ACK_OPTIONS)
