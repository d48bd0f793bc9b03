/**
 * Answers a peer's question for the sums of a shard. A pass may take longer than a request, so it
 * goes on between the repetitions of its question.
 *
 *   invariants   one pass at a time, and one question of each member is kept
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
import { isProven } from '../membership/phase-names.js'
import type { ScrubQuestion, ShardSums } from '../peers/scrub-protocol.js'
import type { ScrubContext } from './scrub-context.js'

type SumsQuestion = Extract<ScrubQuestion, { op: 'sums' }>

/** About what the dot of an entry takes in an answer. */
const DOT_BYTES = 16

export class SumsServer {
  readonly #context: ScrubContext
  readonly #line = new Semaphore(1)
  /** By the node that asks. */
  readonly #asked = new Map<string, { id: string, answer: Promise<ShardSums | null> }>()

  constructor (context: ScrubContext) {
    this.#context = context
  }

  /** @throws EnvelopeError for a cut that is no state vector; as ShardContents.sums */
  async answer (question: SumsQuestion): Promise<ShardSums | 'later' | null> {
    const { membership: { members }, topology, ports, timing } = this.#context
    const { from, id, shard } = question
    for (const node of this.#asked.keys()) if (!members.has(node)) this.#asked.delete(node)
    if (!members.has(from) || !topology.includes(shard)) return null
    const last = this.#asked.get(from)
    const answer = last?.id === id ? last.answer : this.#work(question, this.#cutOf(question))
    this.#asked.set(from, { id, answer })
    if (!await settledWithin(answer, ports.timers, timing.requestTimeoutMs / 2)) return 'later'
    if (this.#asked.get(from)?.id === id) this.#asked.delete(from)
    return await answer
  }

  #cutOf ({ cut }: SumsQuestion): StateVector {
    try {
      return decodeStateVector(cut, this.#context.limits)
    } catch {
      throw new EnvelopeError('shape', 'the request has an invalid state vector')
    }
  }

  async #work (question: SumsQuestion, cut: StateVector): Promise<ShardSums | null> {
    const { shards, held, topology, ports, timing, pace } = this.#context
    const { shard, from, id } = question
    const isWanted = (): boolean => !pace.isClosed && isProven(held.phase(topology.groupOf(shard)))
    // The last deltas below the cut may be on their way.
    const endMs = ports.clock.monotonicMs() + timing.requestTimeoutMs / 4
    while (isWanted() && !covers(shards.known(shard), cut)) {
      if (ports.clock.monotonicMs() >= endMs) return null
      await pause(ports.timers, intervals.scrubRestMs)
    }
    await Promise.resolve() // the question is kept by then
    return await this.#line.run(async () =>
      isWanted() && this.#asked.get(from)?.id === id ? await this.#sums(question, cut) : null
    )
  }

  async #sums (question: SumsQuestion, cut: StateVector): Promise<ShardSums | null> {
    const { shards, contents, sources, findings, limits } = this.#context
    const { shard, buckets, leftOut, wanted } = question
    const gathered = new Map(
      wanted.map(bucket => [bucket, { bytes: 0, entries: [] as ShardSums['entries'][number][1] }])
    )
    let room = limits.maxDiffReplyBytes
    const gather = (entry: Entry, bucket: number): void => {
      const into = gathered.get(bucket)
      if (into === undefined) return
      const bytes = encodeEntry(entry)
      into.entries.push([entry.incarnation, entry.clock, bytes])
      into.bytes += DOT_BYTES + bytes.length
      room -= DOT_BYTES + bytes.length
      if (room >= 0) return
      for (const [each, { bytes: taken }] of [...gathered].reverse()) {
        if (room >= 0 || (gathered.size === 1 && taken <= limits.maxUpdateBytes)) return
        gathered.delete(each)
        room += taken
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
      below: encodeStateVector(shards.floor(shard).below),
      entries: [...gathered].map(([bucket, { entries }]) => [bucket, entries])
    }
  }
}
