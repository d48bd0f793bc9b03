/**
 * Splitting and merging shards: builds child shards from their parents, and converts the parents'
 * deltas and cursors (SPEC R60, R61).
 *
 * ShardSplit works one block at a time, while the parents keep accepting writes:
 *
 *   copy the logs to the children --> compact them --> done, in a step that leaves nothing
 *        ^                               |
 *        +-- a parent has logged more ---+
 *
 * Invariants:
 * - Only the ShardSplit uses the children before its last step.
 * - After that step, their snapshots hold everything that the parents have logged.
 * - Each step leaves less to do than the one before, whatever the parents log.
 */
import { VERSION_UNITS_PER_MS } from './base/hlc.js'
import { EMPTY_VECTOR, FIRST_WRITER_SUMMARY, join, type StateVector } from './base/state-vector.js'
import { ShardCompaction, type CompactedShard } from './blocks/compaction.js'
import type { BlobConverter } from './blocks/salvage.js'
import { cutBlock } from './blocks/snapshot.js'
import { decodeCursor, encodeCursor, entriesBelow, forgottenAt, inGeneration, isStart, startOf,
  type Cursor } from './cursor.js'
import { LogError } from './errors.js'
import { isAggregate, isImported } from './fields/aggregates.js'
import type { FieldState } from './fields/registry.js'
import type { Limits } from './limits.js'
import { decodeImported, decodeUpdate, encodeImported, encodeUpdate, partsOfDelta, runsOf,
  withDependency, type Run } from './log/update.js'
import { cloneEntry, type Entry } from './record/entry.js'
import type { Shard } from './shard.js'
import { finish } from './time-slices.js'
import { filterArchive, filterTable, routeAt, type TombstoneTable } from './tombstones/archive.js'
import type { Horizon, HorizonBounds } from './tombstones/horizon.js'
import { joinWriterSummaries, membersOf, writerSummaryOf } from './tombstones/writer-summaries.js'
import type { Route, Topology } from './topology/topology.js'

/*
 * Shifting incarnation ids, so that a shard can be merged with its sibling without their dots
 * colliding (SPEC R60). Every replica adds the same number, and so arrives at the same dots.
 *
 * Ids are drawn from 2^32, so a shifted id collides no more often than two random ones. Their order
 * is preserved, which matters because it breaks ties between writes with equal timestamps. The
 * field states of an entry take their dots from the entry when it is decoded.
 */

export function shiftedId (id: number, shift: number): number {
  return id >= FIRST_WRITER_SUMMARY ? id + shift : (id - 1 + shift) % (FIRST_WRITER_SUMMARY - 1) + 1
}

export function shiftedVector (vector: StateVector, shift: number): StateVector {
  return shift === 0 ? vector : new Map([...vector].map(([id, end]) => [shiftedId(id, shift), end]))
}

/**
 * Prepares an entry for a shifted run, by shifting the incarnations that copies and summaries refer
 * to.
 */
function shiftedEntry (entry: Entry, shift: number): Entry {
  if (shift === 0 || (entry.copied === null && !entry.hasFieldStates)) return entry
  const twin = cloneEntry(entry)
  const { copied, extra } = twin
  if (copied !== null) twin.copied = { ...copied, of: shiftedId(copied.of, shift) }
  if (extra !== null) {
    extra.fieldStates = extra.fieldStates.map(fieldState => shiftedFieldState(fieldState, shift))
  }
  return twin
}

/** An imported summary names no incarnation of this shard. */
function shiftedFieldState (fieldState: FieldState, shift: number): FieldState {
  if (!isAggregate(fieldState) || fieldState.covers === undefined || isImported(fieldState)) {
    return fieldState
  }
  return {
    ...fieldState,
    covers: { ...fieldState.covers, of: shiftedId(fieldState.covers.of, shift) }
  }
}

/**
 * The id of a writer summary is a hash of its members, which not every replica remembers. So the id
 * is simply shifted. If the members are remembered, an additional writer summary lists their
 * shifted ids.
 */
export function shiftedHorizon<F extends HorizonBounds> (horizon: F, shift: number): F {
  if (shift === 0) return horizon
  const summaries = horizon.eras.map(writerSummary =>
    writerSummaryOf(shiftedVector(membersOf([writerSummary]), shift))
  )
  const below = new Map(shiftedVector(horizon.below, shift))
  for (const { id, height } of summaries) below.set(id, height)
  // The join sorts them.
  return { ...horizon, below, eras: joinWriterSummaries(summaries, summaries) }
}

/*
 * Partitioning updates. A child shard inherits all dots of its parent (SPEC R60), and those of
 * other keys count as superseded in it. Its state vector is thus that of its parent, or the union
 * of those of two merged siblings. Every replica arrives at the same child shards, whenever it
 * applies the change.
 */

/** For each route from a parent to a child, the update that holds that child's part of the runs. */
function partitionRuns (
  runs: readonly Run[],
  parent: number,
  routes: readonly Route[],
  topology: Topology
): Uint8Array[] {
  const { generations } = topology
  const entryRoutes = runs.map(({ entries }) =>
    entries?.map(({ key }): Route => [topology.shardOf(key), generations.shiftOf(parent, key)])
  )
  return routes.map(([child, shift]) =>
    encodeUpdate(runs.flatMap(({ incarnation, clock, length, entries }, i) => {
      const own = (entries ?? [])
        .filter((_, place) =>
          entryRoutes[i]?.[place]?.[0] === child && entryRoutes[i][place][1] === shift
        )
        .map(entry => shiftedEntry(entry, shift))
      return runsOf(shiftedId(incarnation, shift), clock, clock + length, own)
    }))
  )
}

/**
 * The same for a delta that a replica made before it applied the change. The delta of a current
 * shard is returned unchanged.
 * @throws UpdateRefusedError, NewerReleaseError
 */
export function partitionDelta (
  [parent, delta]: readonly [shard: number, delta: Uint8Array],
  topology: Topology,
  limits: Limits,
  routes = topology.generations.routesOf(parent)
): Array<[child: number, delta: Uint8Array]> {
  if (!topology.isParent(parent)) return [[parent, delta]]
  const imported = decodeImported(delta)
  if (imported !== undefined) {
    return routes.map(([child, shift]) => {
      const incarnation = shiftedId(imported.incarnation, shift)
      const table = filterTable(
        imported.table,
        row => isOfShard(imported.table, row, child, topology)
      )
      return [child, encodeImported({ ...imported, incarnation, table })]
    })
  }
  const { dependency, update } = partsOfDelta(delta, limits)
  const parts = update && partitionRuns(decodeUpdate(update, limits), parent, routes, topology)
  return routes.map(([child, shift], i) => {
    const part = parts?.[i] ?? null
    if (part !== null && dependency.size === 0) return [child, part]
    return [child, withDependency({ dependency: shiftedVector(dependency, shift), update: part })]
  })
}

/** A compacted tombstone without a route may belong to any shard. */
function isOfShard (
  table: TombstoneTable,
  row: number,
  shard: number,
  topology: Topology
): boolean {
  const route = routeAt(table, row)
  return route === undefined || topology.shardOfRoute(route) === shard
}

/** The converter for a salvage, which handles one route from a parent at a time. */
export function blobConverterFor (parent: number, route: Route, topology: Topology): BlobConverter {
  return {
    delta: (delta, limits) =>
      partitionDelta([parent, delta], topology, limits, [route])[0]?.[1] ?? delta,
    vector: vector => shiftedVector(vector, route[1])
  }
}

interface Child {
  readonly found: Shard
  readonly blocks: Uint8Array[]
  compaction?: ShardCompaction
  /** Null while the blocks do not cover the whole child shard. */
  snapshot: Uint8Array | null
}

export interface SplitSource {
  readonly parent: Shard
  /** The routes from this parent to its children. */
  readonly routes: readonly Route[]
}

interface Copying extends SplitSource {
  readonly copied: Map<number, number>
  readonly horizon: Horizon
  /** How many dots were still to be copied after the last step. */
  left: number
}

export class ShardSplit {
  readonly #parents: readonly Copying[]
  readonly #children: ReadonlyMap<number, Child>
  readonly #history: string
  #hasHorizons = false

  /**
   * @param children empty shards, one for the end of each route
   * @param makesBlocks whether to compact the children into blocks for a store
   * @throws StoreError if the tombstone pages of a parent cannot be read now. The parent is
   *   unaffected
   */
  constructor (
    sources: readonly SplitSource[],
    children: readonly Shard[],
    private readonly topology: Topology,
    private readonly makesBlocks: boolean
  ) {
    for (const { parent } of sources) finish(parent.loadingArchive())
    this.#parents = sources.map(it => ({
      ...it,
      copied: new Map(),
      horizon: it.parent.horizon,
      left: Infinity
    }))
    this.#children = new Map(
      children.map(found => [found.shard, { found, blocks: [], snapshot: null }])
    )
    this.#history = topology.history
  }

  /**
   * Whether the split can continue. If not, it has to restart, because a purged tombstone may have
   * hidden a copied entry.
   */
  isValidFor (sources: readonly SplitSource[]): boolean {
    return this.topology.history === this.#history && sources.length === this.#parents.length &&
      this.#parents.every(({ parent, horizon }, i) =>
        parent === sources[i]?.parent && parent.horizon === horizon
      )
  }

  /** The children after the last step, each with its blocks and snapshot if a store needs them. */
  get children (): Array<readonly [found: Shard, compacted: CompactedShard | null]> {
    return [...this.#children.values()].map(({ found, blocks, snapshot }) => [
      found,
      snapshot && { snapshot, blocks }
    ])
  }

  /** @returns whether this was the last step */
  step (): boolean {
    let blocks = 0
    for (const it of this.#parents) {
      blocks += this.#catchUp(it)
      if (it.left > 0) return false
    }
    for (const { routes, horizon } of this.#hasHorizons ? [] : this.#parents) {
      for (const [child, shift] of routes) {
        const archive = filterArchive(
          horizon.archive,
          (table, row) => isOfShard(table, row, child, this.topology)
        )
        this.#children.get(child)?.found.restoreHorizon({
          ...shiftedHorizon(horizon, shift),
          archive
        })
      }
    }
    this.#hasHorizons = true
    if (!this.makesBlocks) return true
    const children = [...this.#children.values()]
    for (const child of children) {
      child.compaction ??= new ShardCompaction(child.found, child.found.limits)
      for (let left = blocks; left > 0 && child.snapshot === null; left--) {
        const { block, snapshot } = child.compaction.step()
        child.blocks.push(block)
        child.snapshot = snapshot
      }
    }
    return children.every(({ snapshot }) => snapshot !== null)
  }

  /**
   * Copies as much as was logged since the last step, plus one block.
   * @returns the number of blocks
   */
  #catchUp (it: Copying): number {
    const left = (): number => entriesBelow(it.parent.stateVector) - entriesBelow(it.copied)
    let blocks = 0
    for (; left() > it.left; blocks++) this.#copy(it)
    if (left() > 0) this.#copy(it)
    it.left = left()
    return blocks + 1
  }

  #copy ({ parent: { shard, stateVector, log, limits }, routes, copied }: Copying): void {
    const runs = cutBlock(log, copied, stateVector, limits)
    for (const [i, part] of partitionRuns(runs, shard, routes, this.topology).entries()) {
      const child = this.#children.get((routes[i] as Route)[0]) as Child
      const result = child.found.merge(part, true)
      if (result.outcome === 'gap' || result.outcome === 'refused') {
        throw new LogError(`shard ${shard} could not be copied to its new shards`, result)
      }
      child.snapshot = null
    }
    for (const run of runs) copied.set(run.incarnation, run.clock + run.length)
  }
}

/*
 * Inheriting cursors (SPEC R64). Each child of a split gets the cursor of its parent. A merged
 * shard combines the cursors of both siblings, and if one is missing, the keys of that sibling
 * count as unread. An inherited cursor never promises more than those of its parents did.
 */

type Side = readonly [cursor: Cursor, shift: number]
type Encoded = readonly [shard: number, cursor: Uint8Array]

/**
 * Converts the cursors of parent shards to those of their current descendants.
 * @param cursors the cursors of one reader, at most one for each shard or parent
 * @param pick chooses if a shard already has its own cursor. Default: that one, which is further on
 * @returns cursors of current shards only
 */
export function inheritCursors (
  cursors: readonly Cursor[],
  { generations }: Topology,
  pick = (own: Cursor, _inherited: Cursor): Cursor => own
): Cursor[] {
  const byShard = new Map(cursors.map(cursor => [cursor.shard, cursor]))
  for (let age = 0; age < generations.history.length; age++) {
    const sides = new Map<number, Side[]>()
    for (const [parent, cursor] of [...byShard].filter(([it]) => generations.ageOf(it) === age)) {
      byShard.delete(parent)
      for (const [child, shift] of generations.childrenOf(parent)) {
        sides.set(child, [...sides.get(child) ?? [], [cursor, shift]])
      }
    }
    for (const [shard, its] of sides) {
      const inherited = generations.parentsOf(shard).length === 1
        ? { ...(its[0] as Side)[0], shard }
        : mergedCursor(shard, its)
      const own = byShard.get(shard)
      byShard.set(shard, own === undefined ? inherited : pick(own, inherited))
    }
  }
  return [...byShard.values()]
}

/**
 * The same for encoded cursors. Those of current shards stay unchanged.
 * @throws CursorError
 */
export function inheritEncodedCursors (
  cursors: readonly Encoded[],
  topology: Topology,
  limits: Limits
): Array<[shard: number, cursor: Uint8Array]> {
  const parents = cursors.filter(([shard]) => topology.isParent(shard))
    .map(([shard, bytes]) => decodeCursor(bytes, shard, limits))
  return [
    ...new Map([
      ...inheritCursors(parents, topology).map((it): Encoded => [it.shard, encodeCursor(it)]),
      ...cursors.filter(([shard]) => !topology.isParent(shard))
    ])
  ]
}

function mergedCursor (shard: number, sides: readonly Side[]): Cursor {
  const cursors = sides.map(([cursor]) => cursor)
  const [later = 0, earlier = 0] = cursors.map(it => it.generation).sort((a, b) => b - a)
  // A restart on either side must give a greater sum. If a generation is a timestamp, only the
  // restarts since then are added.
  const generation = later + earlier % VERSION_UNITS_PER_MS
  const [usedAt = 0, switchedAt = 0, term = 0, latestTerm = 0] =
    (['usedAt', 'switchedAt', 'term', 'latestTerm'] as const)
      .map(name => Math.max(...cursors.map(it => it[name] ?? 0)))
  const fence = latestTerm > 0 && { latestTerm }
  if (cursors.every(it => it.isForgotten === true)) {
    const isExpired = cursors.some(it => it.isExpired === true)
    return { ...forgottenAt(shard, generation), ...fence, ...isExpired && { isExpired } }
  }
  const timestamps = {
    ...usedAt > 0 && { usedAt },
    ...switchedAt > generation && { switchedAt },
    ...fence
  }
  // The program still has to be notified of a reset, and only a start cursor does that.
  const starts = cursors.filter(it => it.generation > 0 && isStart(it))
  if (starts.length > 0) {
    const isReplay = starts.every(it => it.isReplay === true)
    return { ...startOf(shard, generation), ...timestamps, ...isReplay && { isReplay } }
  }
  const both = (of: (cursor: Cursor) => StateVector | undefined): StateVector =>
    sides.map(([it, shift]) => shiftedVector(of(it) ?? EMPTY_VECTOR, shift)).reduce(join)
  const skipped = both(it => it.origin?.skipped)
  // If one side has no round, it is unknown where its round would end, so no round can cover both.
  const hasRound = cursors.length > 1 && cursors.every(it => it.round !== undefined)
  const round = hasRound && {
    since: both(it => it.round?.since),
    until: both(it => it.round?.until),
    rotation: EMPTY_VECTOR
  }
  return inGeneration({
    shard,
    generation,
    seen: both(it => it.seen),
    readDependency: both(it => it.readDependency),
    horizon: both(it => it.horizon),
    retired: both(it => it.retired),
    ...round && { round },
    ...skipped.size > 0 &&
      { origin: { began: both(it => it.origin?.began ?? it.horizon), skipped } },
    ...term > 0 && { term },
    ...timestamps
  }, generation)
}
