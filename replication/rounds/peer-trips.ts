/**
 * Chooses the trips for each peer: sketches, unless that process life has refused them. So nodes of
 * two releases repair each other during an upgrade, at the price of one question in vain.
 */
import { RemoteError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { AskedVectors } from '../peers/packed-diffs.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { Comparison, Trips } from './comparison.js'
import { CursorFetch } from './cursor-fetch.js'
import { DigestTrips, type TripParts } from './digest-trips.js'
import { SketchTrips } from './sketch-trips.js'

export class PeerTrips implements Trips {
  readonly #cursors: CursorFetch
  readonly #sketches: Trips
  readonly #digests: Trips
  /** By peer, the life that knows no sketches. */
  readonly #older = new Map<string, number>()

  constructor (context: CacheContext, parts: Omit<TripParts, 'cursors'>) {
    const cursors = this.#cursors = new CursorFetch(context, parts)
    this.#sketches = new SketchTrips(context, { ...parts, cursors })
    this.#digests = new DigestTrips(context, { ...parts, cursors })
  }

  async compare (peer: NodeLife, groups: readonly number[]): Promise<Comparison> {
    if (this.#isOlder(peer)) return await this.#digests.compare(peer, groups)
    try {
      return await this.#sketches.compare(peer, groups)
    } catch (error) {
      if (!(error instanceof RemoteError && error.code === 'ENVELOPE_REFUSED')) throw error
      this.#older.set(peer.id, peer.incarnation)
      return await this.#digests.compare(peer, groups)
    }
  }

  diffs (peer: NodeLife, asked: AskedVectors): Promise<PeerAnswer<'diffs'>> {
    return (this.#isOlder(peer) ? this.#digests : this.#sketches).diffs(peer, asked)
  }

  #isOlder ({ id, incarnation }: NodeLife): boolean {
    return this.#older.get(id) === incarnation
  }

  forgetPeer (peer: string): void {
    this.#older.delete(peer)
  }

  close (): void {
    this.#cursors.close()
  }
}
