/**
 * Batches of writes in the order in which they are sent. Writes to one record that cannot share a
 * batch leave in the order in which they were called (SPEC T2): a write goes into the first batch
 * of its name that is not sent before an earlier write to its record.
 */
import { packed } from '../../engine/base/pieces.js'
import type { Limits } from '../../engine/limits.js'
import { countsTwice } from '../../engine/write/write.js'
import { isSameConcern, textOf } from '../deltas/write-concern.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { OutgoingWrite } from './outgoing-write.js'

/**
 * Writes that can share a batch: to one holder, with one write concern and time for its answer, all
 * or none of them dated anew where they were overtaken, and all or none of them increments that
 * could count twice.
 */
interface HolderWrites {
  readonly holder: NodeLife
  readonly waitMs: number
  readonly writes: OutgoingWrite[]
}

export class OrderedBatches {
  readonly all: HolderWrites[] = []
  /** The places of the batches of each name, ascending. */
  readonly #named = new Map<string, number[]>()
  /** The place of the last batch that has a write to a record, unless that is the first batch. */
  readonly #ofKey = new Map<string, number>()
  /** By holder, the last write that was named. The next one is like it, as a rule. */
  readonly #last = new Map<string, { like: OutgoingWrite, waitMs: number, places: number[] }>()

  add (outgoing: OutgoingWrite, holder: NodeLife, waitMs: number): void {
    const { key } = outgoing.write
    const places = this.#placesFor(outgoing, holder.id, waitMs)
    const earliest = this.#ofKey.get(key) ?? 0
    let place = places.find(each => each >= earliest)
    if (place === undefined) places.push(place = this.all.push({ holder, waitMs, writes: [] }) - 1)
    if (place > earliest) this.#ofKey.set(key, place)
    this.all[place]?.writes.push(outgoing)
  }

  /** All of them, cut to the size of a message. */
  within ({ maxWritesPerBatch: maxItems, maxDeltaBytes: maxBytes }: Limits): HolderWrites[] {
    // An operation takes its holder as long as a write does, and a write may have many.
    const roomOf = ({ bytes, write: { operations } }: OutgoingWrite): number =>
      Math.max(bytes, (operations?.length ?? 0) * maxBytes / maxItems)
    return this.all.flatMap(batch =>
      packed(batch.writes, roomOf, { maxBytes, maxItems }).map(({ items }) => ({
        ...batch,
        writes: items
      }))
    )
  }

  #placesFor (outgoing: OutgoingWrite, holder: string, waitMs: number): number[] {
    const last = this.#last.get(holder)
    if (last?.waitMs === waitMs && areAlike(last.like, outgoing)) return last.places
    const { concern, restamps, write } = outgoing
    const name = [holder, textOf(concern), waitMs, restamps, countsTwice(write)].join(' ')
    const places = this.#named.get(name) ?? []
    this.#named.set(name, places)
    this.#last.set(holder, { like: outgoing, waitMs, places })
    return places
  }
}

function areAlike (a: OutgoingWrite, b: OutgoingWrite): boolean {
  return isSameConcern(a.concern, b.concern) && a.restamps === b.restamps &&
    countsTwice(a.write) === countsTwice(b.write)
}
