/**
 * Batches of deltas from peers, merged as they arrive, and a position per (peer life, group): up to
 * which sequence everything was merged. A batch that does not follow its position shows that one is
 * missing.
 *
 *   unknown --first batch is number 1, or a whole exchange--> at sequence s --next--> s + 1 ...
 *                                                                          |
 *                                batch or heartbeat beyond s + 1: told to the caller as missing
 *
 * Deltas are safe to merge in any order (a shard refuses one that leaves a gap), so no batch waits
 * for another: a missing one is asked for again and merged then. Batches behind a gap are
 * remembered until it is closed (gap-buffer.ts). A position moves only over batches that were
 * merged, and only then is it confirmed to the sender.
 */
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import type { RecordTraces } from '../tracing/record-traces.js'
import type { StoredConfirmations } from './stored-confirmations.js'
import { GapBuffer } from './gap-buffer.js'
import type { DeltaBatch } from './outbox.js'
import { wholeDeltas } from './shared-heads.js'
import type { MergeResult } from '../../engine/merge/merging.js'
import { isPromised } from '../../engine/checks/plain.js'

interface PeerPosition {
  /** Everything up to here was merged; -1 while that is not known. */
  merged: number
  /** The greatest sequence heard of. */
  heard: number
  /** The greatest sequence whose sender wants it confirmed; 0 for none. */
  wanted: number
  /** While batches wait for cold shards: resolves once the last of them has been judged. */
  judged?: Promise<void> | undefined
}

/** Hears of deltas that do not follow what a shard has. */
export interface GapListener {
  gap(peer: string, group: number, shard: number): void
}

type Outcomes = ReadonlyArray<Pick<MergeResult, 'outcome'> & { readonly maxStamp?: number }>

type InboxContext = Pick<CacheContext, 'cache' | 'limits' | 'onEvent' | 'metering'>

export interface InboxParts {
  readonly shards: Pick<ShardSet, 'mergeSoon' | 'withCursors' | 'cursors' | 'topology'>
  readonly held: Pick<HeldGroups, 'has' | 'isParting'>
  readonly stored: Pick<StoredConfirmations, 'want'>
  readonly gaps: GapListener
  readonly traces: Pick<RecordTraces, 'keep'>
}

export type MissingBatches =
  /** Every batch that was heard of is merged. */
  | { readonly state: 'none' }
  /** At most so many batches, from this sequence on. */
  | { readonly state: 'from', readonly sequence: number, readonly batches: number }
  /** The position is not known, so asking for batches would not do: a whole exchange is needed. */
  | { readonly state: 'unknown' }

/** `overdue`: the writer has waited for long (SPEC R43). */
type ReceivedBatch = 'whole' | 'missing' | 'waited for' | 'overdue'

export class Inbox {
  readonly #context: InboxContext
  readonly #parts: InboxParts
  /** By peer, life and group: a late batch of an old life leaves the positions of the new one. */
  readonly #peers = new Map<string, Map<number, Map<number, PeerPosition>>>()
  readonly #buffer: GapBuffer

  constructor (context: InboxContext, parts: InboxParts) {
    this.#context = context
    this.#parts = parts
    this.#buffer = new GapBuffer(context.limits)
  }

  #position (node: string, incarnation: number, group: number): PeerPosition {
    let lives = this.#peers.get(node)
    if (lives === undefined) {
      this.#peers.set(node, lives = new Map<number, Map<number, PeerPosition>>())
    }
    let groups = lives.get(incarnation)
    if (groups === undefined) lives.set(incarnation, groups = new Map<number, PeerPosition>())
    let position = groups.get(group)
    if (position === undefined) {
      groups.set(group, position = { merged: -1, heard: 0, wanted: 0 })
    }
    return position
  }

  /** The batches of a group that a life of a peer has published and that are not merged here. */
  missing (node: string, incarnation: number, group: number): MissingBatches {
    const { merged, heard } = this.#position(node, incarnation, group)
    if (merged === -1) return { state: 'unknown' }
    return merged < heard
      ? { state: 'from', sequence: merged + 1, batches: heard - merged }
      : { state: 'none' }
  }

  /**
   * Takes a batch as it came off the wire.
   * @returns whether batches of the group are missing, and a writer waits until they are here
   */
  receive (node: string, group: number, batch: DeltaBatch): ReceivedBatch {
    if (!this.#parts.held.has(group)) return 'whole'
    void this.merge(node, group, batch)
    const { merged, heard } = this.#position(node, batch.incarnation, group)
    if (merged === heard) return 'whole'
    if (batch.overdue === true) return 'overdue'
    return batch.ack ? 'waited for' : 'missing'
  }

  #refuse (node: string, reason: string): void {
    this.#context.onEvent({ type: 'message-refused', subject: `deltas of ${node}`, reason })
  }

  /**
   * Merges a batch, live or asked for again.
   * @returns a promise, which never rejects, where it waits for a cold shard
   */
  merge (node: string, group: number, batch: DeltaBatch): Promise<void> | void {
    const { incarnation, cursors } = batch
    const { shards, held } = this.#parts
    // One of shards that are not known here yet counts as lost: a heartbeat tells of them first.
    if (!held.has(group) || !shards.topology.history.startsWith(batch.history ?? '')) return
    const deltas = wholeDeltas(batch, this.#context.limits)
    if (deltas === null) return this.#refuse(node, 'heads')
    if (batch.traces !== undefined) this.#parts.traces.keep(batch.traces)
    const position = this.#position(node, incarnation, group)
    const { topology } = shards
    const isMember = (shard: number): boolean =>
      topology.knows(shard) && topology.groupOf(shard) === group &&
      topology.generations.ageOf(shard) <= (batch.history?.length ?? 0)
    const results = deltas.map(([shard, delta]) => {
      if (isMember(shard)) return shards.mergeSoon(shard, delta)
      this.#refuse(node, `shard ${shard} is not in placement group ${group}`)
      return { outcome: 'refused' } as const
    })
    const joined = cursors.length === 0 ? undefined : shards.withCursors([group], () => {
      for (const [shard, consumerGroup, cursor] of held.has(group) ? cursors : []) {
        if (isMember(shard)) shards.cursors.merge(shard, consumerGroup, cursor)
      }
    })
    if (position.judged === undefined && joined === undefined && !results.some(isPromised)) {
      return this.#judge(node, group, batch, deltas, results as Outcomes)
    }
    // In order, or the next batch would pass for one behind a gap. A repair brings lost cursors.
    const all = Promise.all(results.map(result => Promise.resolve(result)))
    const judged: Promise<void> = Promise.allSettled([all, joined, position.judged]).then(
      async () => {
        const outcomes = await all
        if (position.judged === judged) position.judged = undefined
        const isKept = this.#peers.get(node)?.get(incarnation)?.get(group) === position
        if (isKept) this.#judge(node, group, batch, deltas, outcomes)
      }
    )
    return position.judged = judged
  }

  /** Moves the position over a batch that was merged, or keeps what is left of the batch. */
  #judge (
    node: string,
    group: number,
    batch: DeltaBatch,
    deltas: DeltaBatch['deltas'],
    outcomes: Outcomes
  ): void {
    const { incarnation, sequence, ack } = batch
    const position = this.#position(node, incarnation, group)
    const meters = this.#context.metering?.of(this.#context.cache)
    if (meters !== undefined) {
      for (const { maxStamp = 0 } of outcomes) if (maxStamp > 0) meters.replicated(maxStamp)
    }
    const isRefused = outcomes.some(({ outcome }) => outcome === 'refused')
    const unmerged = deltas.filter((_, i) => outcomes[i]?.outcome === 'gap')
    for (const [shard] of unmerged) this.#parts.gaps.gap(node, group, shard)
    position.heard = Math.max(position.heard, sequence)
    if (ack) position.wanted = Math.max(position.wanted, sequence)
    if (sequence <= position.merged) this.#confirm(node, incarnation, group, position)
    else if (isRefused) this.#buffer.drop(position, sequence)
    else if (unmerged.length === 0 && sequence === Math.max(position.merged, 0) + 1) {
      this.#advance(node, incarnation, group, position, sequence)
    } else this.#buffer.keep(position, sequence, unmerged)
  }

  /** While batches of the group wait for cold shards: they are not missing. It never rejects. */
  judged (node: string, incarnation: number, group: number): Promise<void> | undefined {
    return this.#position(node, incarnation, group).judged
  }

  /** Whether the first batch that is missing of a group is here, and waits for mergeBuffered. */
  hasBuffered (node: string, incarnation: number, group: number): boolean {
    return this.#buffered(this.#position(node, incarnation, group)) !== undefined
  }

  /** The size of what is left of that batch; 0 where it is not here. */
  bufferedBytes (node: string, incarnation: number, group: number): number {
    const deltas = this.#buffered(this.#position(node, incarnation, group)) ?? []
    return deltas.reduce((sum, [, delta]) => sum + delta.length, 0)
  }

  /** Tries again what is left of that batch. @returns whether the position has moved */
  mergeBuffered (node: string, incarnation: number, group: number): boolean {
    const position = this.#position(node, incarnation, group)
    const deltas = this.#buffered(position)
    if (deltas === undefined) return false
    const sequence = position.merged + 1
    // Without a history its deltas of heirs would be refused. They were known when it came.
    const { history } = this.#parts.shards.topology
    const batch = { incarnation, sequence, ack: false, history, deltas, cursors: [] }
    void this.merge(node, group, batch)
    return position.merged >= sequence
  }

  #buffered (position: PeerPosition): DeltaBatch['deltas'] | undefined {
    return position.merged === -1 ? undefined : this.#buffer.unmerged(position, position.merged + 1)
  }

  #advance (
    node: string,
    incarnation: number,
    group: number,
    position: PeerPosition,
    sequence: number
  ): void {
    position.merged = sequence
    this.#buffer.drop(position, sequence)
    while (this.#buffered(position)?.length === 0) this.#buffer.drop(position, ++position.merged)
    this.#confirm(node, incarnation, group, position)
  }

  /** Confirms what its sender wants confirmed, once it is merged and stored. */
  #confirm (node: string, incarnation: number, group: number, position: PeerPosition): void {
    const { stored, held } = this.#parts
    const { merged, wanted } = position
    if (held.isParting(group)) return
    if (wanted > 0 && merged >= wanted) {
      position.wanted = 0
      stored.want(node, incarnation, group, merged)
    }
  }

  /**
   * After a whole exchange with a peer: everything it had published up to `sequence` is merged
   * here.
   */
  caughtUp (node: string, incarnation: number, group: number, sequence: number): void {
    const position = this.#position(node, incarnation, group)
    position.heard = Math.max(position.heard, sequence)
    if (sequence <= position.merged) return
    this.#buffer.dropUpTo(position, sequence)
    this.#advance(node, incarnation, group, position, sequence)
  }

  /**
   * Takes from a heartbeat what the peer published last, so that the loss of a last batch shows as
   * well.
   * @returns the groups of which batches are missing
   */
  heard (member: Member): number[] {
    const held = member.caches[this.#context.cache]?.held ?? new Map<number, HeldGroup>()
    const lives = this.#peers.get(member.id) ?? new Map<number, Map<number, PeerPosition>>()
    for (const [life, groups] of lives) {
      if (life === member.incarnation) continue
      this.#forget(groups)
      lives.delete(life)
    }
    const known = lives.get(member.incarnation) ?? new Map<number, PeerPosition>()
    // The batches of a group that the peer has given up are with the owners, who pass them on.
    for (const [group, { merged, heard }] of known) {
      if (merged < heard && !held.has(group)) this.#forget(known, [group])
    }
    const missing: number[] = []
    for (const [group, { sequence }] of held) {
      if (!this.#parts.held.has(group)) continue
      const position = this.#position(member.id, member.incarnation, group)
      position.heard = Math.max(position.heard, sequence)
      if (position.merged === -1 && sequence === 0) position.merged = 0
      if (position.merged < position.heard) missing.push(group)
    }
    return missing
  }

  /** Positions in a group no longer count: its shards are gone. */
  forgetPlacementGroup (group: number): void {
    for (const groups of this.#groupsOfLives()) this.#forget(groups, [group])
  }

  forgetPeer (node: string): void {
    for (const groups of this.#peers.get(node)?.values() ?? []) this.#forget(groups)
    this.#peers.delete(node)
  }

  /** @param groups default: all */
  #forget (positions: Map<number, PeerPosition>, groups = [...positions.keys()]): void {
    for (const group of groups) {
      const position = positions.get(group)
      if (position !== undefined) this.#buffer.dropUpTo(position)
      positions.delete(group)
    }
  }

  /** Batches heard of and not merged, over all peers: replication lag. */
  get lag (): number {
    let lag = 0
    for (const groups of this.#groupsOfLives()) {
      for (const { merged, heard } of groups.values()) {
        lag += heard - Math.max(merged, 0)
      }
    }
    return lag
  }

  *#groupsOfLives (): IterableIterator<Map<number, PeerPosition>> {
    for (const lives of this.#peers.values()) yield* lives.values()
  }
}
