/**
 * Answers a peer's request for the checksums of a shard. Computing them may outlast a request, so
 * the computation continues while the peer repeats its request. One computation runs at a time, and
 * one request is kept for each member.
 */
import { pause } from '../../engine/base/pause.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import { covers, decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { Semaphore } from '../../engine/calls/semaphore.js'
import { EnvelopeError } from '../../engine/errors.js'
import { encodeEntry } from '../../engine/record/entry-bytes.js'
import type { Entry } from '../../engine/record/entry.js'
import { intervals } from '../../engine/timing.js'
import { isInSync } from '../membership/phase-names.js'
import type { ScrubRequest, ShardSums } from '../peers/scrub-protocol.js'
import type { ScrubContext } from './scrub-context.js'

type SumsRequest = Extract<ScrubRequest, { op: 'sums' }>

/** The approximate size of an entry's dot in a reply. */
const DOT_BYTES = 16

export class SumsServer {
  readonly #context: ScrubContext
  readonly #mutex = new Semaphore(1)
  /** By the node that asks. */
  readonly #asked = new Map<string, { id: string, answer: Promise<ShardSums | null> }>()

  constructor (context: ScrubContext) {
    this.#context = context
  }

  /** @throws EnvelopeError if the cut is not a state vector; whatever ShardContents.sums throws */
  async answer (request: SumsRequest): Promise<ShardSums | 'later' | null> {
    const { membership: { members }, topology, ports, timing } = this.#context
    const { from, id, shard } = request
    for (const node of this.#asked.keys()) if (!members.has(node)) this.#asked.delete(node)
    if (!members.has(from) || !topology.includes(shard)) return null
    const last = this.#asked.get(from)
    const answer = last?.id === id ? last.answer : this.#work(request, this.#cutOf(request))
    this.#asked.set(from, { id, answer })
    if (!await settledWithin(answer, ports.timers, timing.requestTimeoutMs / 2)) return 'later'
    if (this.#asked.get(from)?.id === id) this.#asked.delete(from)
    return await answer
  }

  #cutOf ({ cut }: SumsRequest): StateVector {
    try {
      return decodeStateVector(cut, this.#context.limits)
    } catch {
      throw new EnvelopeError('shape', 'the request has an invalid state vector')
    }
  }

  async #work (request: SumsRequest, cut: StateVector): Promise<ShardSums | null> {
    const { shards, held, topology, ports, timing, pace } = this.#context
    const { shard, from, id } = request
    const isWanted = (): boolean => !pace.isClosed && isInSync(held.phase(topology.groupOf(shard)))
    // The last deltas below the cut may still be in flight.
    const endMs = ports.clock.monotonicMs() + timing.requestTimeoutMs / 4
    while (isWanted() && !covers(shards.known(shard), cut)) {
      if (ports.clock.monotonicMs() >= endMs) return null
      await pause(ports.timers, intervals.scrubRestMs)
    }
    await Promise.resolve() // lets `answer` register the request first
    return await this.#mutex.run(async () =>
      isWanted() && this.#asked.get(from)?.id === id ? await this.#sums(request, cut) : null
    )
  }

  async #sums (request: SumsRequest, cut: StateVector): Promise<ShardSums | null> {
    const { shards, contents, sources, findings, limits } = this.#context
    const { shard, buckets, leftOut, wanted } = request
    const gathered = new Map(
      wanted.map(bucket => [bucket, { bytes: 0, entries: [] as ShardSums['entries'][number][1] }])
    )
    let capacity = limits.maxDiffReplyBytes
    const gather = (entry: Entry, bucket: number): void => {
      const into = gathered.get(bucket)
      if (into === undefined) return
      const bytes = encodeEntry(entry)
      into.entries.push([entry.incarnation, entry.clock, bytes])
      into.bytes += DOT_BYTES + bytes.length
      capacity -= DOT_BYTES + bytes.length
      if (capacity >= 0) return
      for (const [each, { bytes: taken }] of [...gathered].reverse()) {
        if (capacity >= 0 || (gathered.size === 1 && taken <= limits.maxUpdateBytes)) return
        gathered.delete(each)
        capacity += taken
      }
    }
    const found = await contents.sums(shard, { cut, buckets, leftOut: new Set(leftOut) }, gather)
    const { sources: nodes, copiedKeys } = sources.of(shard)
    const opponents = [...findings.opponentsOf(shard)]
    return found && {
      sums: found.sums,
      moved: [...found.moved],
      sources: [...nodes],
      ...copiedKeys && { copiedKeys: [...copiedKeys] },
      ...opponents.length > 0 && { opponents },
      below: encodeStateVector(shards.horizon(shard).below),
      entries: [...gathered].map(([bucket, { entries }]) => [bucket, entries])
    }
  }
}
