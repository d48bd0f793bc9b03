/**
 * Tracks, from their offers, which node of another region is the source of each placement group. A
 * node stays the source until it gives the group up or falls silent. Otherwise two nodes that both
 * offer it would alternate, and each switch compares all its shards.
 *
 *   silent --an offer--> linked --none for three heartbeats--> silent
 *      `--an offer with other shards, or from a time far ahead--> refused (SPEC R55, R56)
 */
import * as v from '../../engine/checks/schema.js'
import { intervals } from '../../engine/timing.js'
import { historyWithin, SPLIT } from '../../engine/topology/generations.js'
import { firstShards, type TopologyShape } from '../../engine/topology/topology.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'
import { decodeChangedShards, hasShape, RegionOffer, type ChangedShard,
  type RegionShape } from './region-protocol.js'

const SILENT_HEARTBEATS = 3

export interface RegionSource {
  readonly life: number
  /** The number of its latest offer. */
  readonly number: number
  readonly bits: Uint8Array
  readonly history: string
  /** On the monotonic clock. */
  readonly silentAtMs: number
}

export interface ReceivedOffer extends RegionSource {
  readonly changes: readonly ChangedShard[]
}

export type RegionLinkState =
  | { readonly state: 'linked' | 'silent' }
  | { readonly state: 'refused', readonly detail: string }

export class RegionSources {
  readonly #context: CacheContext
  readonly #byIncarnation = new Map<number, RegionSource>()
  readonly #incarnationOfGroup = new Map<number, number>()
  #refused: { readonly detail: string, readonly untilMs: number } | undefined

  constructor (context: CacheContext, readonly region: string) {
    this.#context = context
  }

  /** Handles an offer. @returns null if it is refused. @throws EnvelopeError */
  hear (value: unknown): ReceivedOffer | null {
    const { topology: { shape, history }, limits, ports } = this.#context
    const [life, number, theirs, nowMs, heartbeatMs, bits, changes] = decodeOrRefuse(
      'a change notification',
      () => v.parse(RegionOffer, value)
    )
    const silentAtMs = ports.clock.monotonicMs() +
      SILENT_HEARTBEATS * Math.min(heartbeatMs, intervals.maxRegionBeatMs)
    const detail = hasShape(shape, theirs)
      ? this.refusalOfTime(nowMs)
      : this.#refusalOfShape(shape, theirs)
    if (detail !== undefined) {
      this.#refused = { detail, untilMs: silentAtMs }
      this.#byIncarnation.delete(life)
      return null
    }
    const own = bits.slice(0, Math.ceil(shape.groups / 8))
    const source = { life, number, silentAtMs, history, bits: own }
    const offer = { ...source, changes: decodeChangedShards(changes, limits) }
    const known = this.#byIncarnation.get(life)
    if (known === undefined && this.#byIncarnation.size >= limits.maxMembers) return null
    if (known === undefined || known.number < number) this.#byIncarnation.set(life, source)
    return offer
  }

  /** @throws EnvelopeError if the history is invalid */
  #refusalOfShape (here: TopologyShape, [shards, groups, history]: RegionShape): string {
    const [{ cache, limits }, { region }] = [this.#context, this]
    decodeOrRefuse('a change notification', () => v.parse(v.nullable(historyWithin(limits)), history))
    const first = firstShards({ shards, history: history ?? undefined })
    const [ours, theirs] = [here.history ?? '', history ?? '']
    if (first !== firstShards(here) || groups !== here.groups) {
      return `cache ${cache} ${
        ours + theirs === '' ? 'has' : 'was created with'
      } ${first} shards ` +
        `in ${groups} placement groups in region ${region}, and ${firstShards(here)} in ` +
        `${here.groups} here. Use the same settings in both regions`
    }
    const counts =
      `cache ${cache} has ${shards} shards in region ${region}, and ${here.shards} here`
    const [shorter, longer] = ours.length < theirs.length ? [ours, theirs] : [theirs, ours]
    if (longer === shorter.padEnd(longer.length, SPLIT)) {
      // A split only doubles.
      const least = Math.min(shards, here.shards)
      const steps = Array.from(
        { length: longer.length - shorter.length },
        (_, n) => least * 2 ** (n + 1)
      )
      return `${counts}. Split it to ${steps.join(', then to ')} ` +
        (shorter === ours ? 'here' : `in region ${region}`)
    }
    return `${counts}, after the splits (s) and merges (m) ${theirs || 'none'} there and ` +
      `${ours || 'none'} here. Both regions need the same splits and merges, in the same ` +
      'order'
  }

  /**
   * Refuses a region whose time is far ahead: it would expire fields early, and its writes would
   * beat all others. A delayed message only makes a region seem behind.
   * @returns the reason, or undefined if its time is acceptable
   */
  refusalOfTime (nowMs: number): string | undefined {
    const { membership, limits: { maxFutureMs } } = this.#context
    return nowMs - membership.time.nowMs() <= maxFutureMs
      ? undefined
      : `the clocks of region ${this.region} are more than ${maxFutureMs} ms ahead of the ` +
        'clocks here. Correct the clocks that are wrong'
  }

  of (group: number): RegionSource | undefined {
    const { ports, topology } = this.#context
    const nowMs = ports.clock.monotonicMs()
    const offers = (source: RegionSource | undefined): boolean =>
      source?.history === topology.history && source.silentAtMs > nowMs &&
      ((source.bits[group >> 3] ?? 0) >> (group & 7) & 1) === 1
    const last = this.#byIncarnation.get(this.#incarnationOfGroup.get(group) ?? -1)
    if (offers(last)) return last
    for (const source of this.#byIncarnation.values()) {
      if (!offers(source)) continue
      this.#incarnationOfGroup.set(group, source.life)
      return source
    }
    return undefined
  }

  has (incarnation: number): boolean {
    return this.#byIncarnation.has(incarnation)
  }

  /** Forgets the nodes that have fallen silent. */
  look (): RegionLinkState {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const { life, silentAtMs } of this.#byIncarnation.values()) {
      if (silentAtMs <= nowMs) this.#byIncarnation.delete(life)
    }
    if (this.#refused !== undefined && this.#refused.untilMs > nowMs) {
      return { state: 'refused', detail: this.#refused.detail }
    }
    return { state: this.#byIncarnation.size > 0 ? 'linked' : 'silent' }
  }
}
