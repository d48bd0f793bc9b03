/**
 * Exports everything that a cache keeps, shard by shard and in key order. Each page comes from one
 * in-sync replica. An export is not a snapshot: each record is complete, and is as it was when its
 * page was read.
 *
 * The child shards of an original shard are read side by side and merged by key. The order is
 * therefore the same before and after a split, and an export can resume after any key (SPEC R66).
 */
import type { CallOptions } from '../../engine/async/call.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { ReadContext } from '../context.js'
import { lastHashOf, tableIn } from '../../replication/peers/peer-protocol.js'
import { type RequestBody, type ReadReply, decodeSentEntries } from '../protocol/requests.js'
import { EXPORT_FORMAT, exportedOf, type Exported,
  type ExportedTombstones } from './export-format.js'
import { unlessSplit } from '../protocol/splits.js'
import { firstShards, type Topology } from '../../engine/topology/topology.js'
import type { Limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'

/** Options of `export`. `timeoutMs` applies to each page. */
export interface ExportOptions extends CallOptions {
  /**
   * Resumes after this key, in the order in which this cache is exported. Default: exports all
   * keys.
   */
  readonly after?: string
  /** Consumer groups whose positions are included in the export. Default: none. */
  readonly groups?: readonly string[]
}

/** @throws UnavailableError or TimeoutError when no replica answers, AbortedError */
export async function* exportAll (
  context: ReadContext,
  { after: first, groups = [], ...bounds }: ExportOptions
): AsyncGenerator<Exported, void, undefined> {
  const { router, requests, limits, ports } = context
  const slicer = timeSlicerOf(ports)
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(bounds))
  const { cache, topology } = router
  const firstShard = first === undefined ? 0 : topology.firstOf(topology.shardOf(first))
  const resets = new Set<number>()
  let [end, deletedUntil] = [0, 0]
  yield {
    millpondExport: EXPORT_FORMAT,
    cache,
    groups,
    ...first === undefined ? {} : { after: first }
  }
  const read = async (child: ChildPages, by: Topology, sources: Sources): Promise<boolean> => {
    const { shard, after } = child
    const request = { cache, shape: by.shape, shard, after, consumerGroups: [...groups] }
    const call = requests.begin(bounds)
    const asking = requests.askReplica(router, by.groupOf(shard), 'export', request, call)
    const page = await unlessSplit(router, by, asking)
    if (page === undefined) return false
    for (const place of page.resets) resets.add(place)
    deletedUntil = Math.max(deletedUntil, page.forgotten)
    sources.hasTombstones ||= page.hasTombstones
    if (sources.incarnations.getOrInsert(shard, page.incarnation) !== page.incarnation) {
      sources.areMixed = true
    }
    child.records = page.records.toReversed()
    child.isMore = page.more
    return true
  }
  for (let shard = firstShard; shard < firstShards(topology.shape); shard++) {
    let after = shard === firstShard ? first ?? null : null
    const sources = { incarnations: new Map(), hasTombstones: false, areMixed: after !== null }
    let [by, children]: [Topology | undefined, ChildPages[]] = [undefined, []]
    for (;;) {
      if (by === undefined) {
        by = router.topology
        children = by.childrenOf(shard).map(child => ({
          shard: child,
          after,
          records: [],
          isMore: true
        }))
      }
      const unread = children.find(it => nextOf(it, limits) === undefined && it.isMore)
      if (unread !== undefined) {
        if (!await read(unread, by, sources)) [by, sources.areMixed] = [undefined, true]
        continue
      }
      const [lowest] = children.filter(({ next }) => next !== undefined)
        .sort((a, b) => (a.after as string) < (b.after as string) ? -1 : 1)
      if (lowest?.next === undefined) break
      const { places, entries } = lowest.next
      lowest.next = undefined
      after = lowest.after
      if (slicer.isOver()) await slicer.next()
      const seenBy = groups.filter((_, place) => places.includes(place))
      for (const entry of exportedOf(entries)) {
        end++
        yield seenBy.length === 0 ? entry : { ...entry, seenBy }
      }
    }
    if (!sources.hasTombstones && !sources.areMixed) continue
    // Tombstones are read after the records, so that one which is purged meanwhile appears in one
    // or the other.
    for await (const item of tombstonesOf(context, shard, sources, bounds)) {
      end++
      yield item
    }
  }
  yield {
    end,
    resets: groups.filter((_, place) => resets.has(place)),
    ...deletedUntil > 0 ? { deletedUntil } : {}
  }
}

/**
 * The replicas from which the records of an original shard came. Replicas purge at different times,
 * so a delete may be missing both from the records of one and from the compacted tombstones of
 * another.
 */
interface Sources {
  /** By child shard. */
  readonly incarnations: Map<number, number>
  hasTombstones: boolean
  /**
   * Whether more than one replica may have answered. If so, unpurged tombstones are exported too.
   */
  areMixed: boolean
}

/**
 * The compacted tombstones of an original shard and its children. After a split or a failover, some
 * appear twice.
 */
async function* tombstonesOf (
  { router, requests }: ReadContext,
  first: number,
  { incarnations, areMixed }: Sources,
  bounds: CallOptions
): AsyncGenerator<ExportedTombstones, void, undefined> {
  attempts: for (let withUnpurged = areMixed;; withUnpurged = true) {
    const { cache, topology, topology: { shape } } = router
    for (const shard of topology.childrenOf(first)) {
      for (let after: string | null | undefined = null; after !== undefined;) {
        const request: Omit<RequestBody<'tombstones'>, 'op'> = {
          cache,
          shape,
          shard,
          after,
          withUnpurged
        }
        const [call, group] = [requests.begin(bounds), topology.groupOf(shard)]
        const asking = requests.askReplica(router, group, 'tombstones', request, call)
        const chunk: ReadReply<'tombstones'> | undefined = await unlessSplit(
          router,
          topology,
          asking
        )
        if (chunk === undefined) continue attempts
        if (!withUnpurged && chunk.incarnation !== incarnations.get(shard)) continue attempts
        const [table, { rows: tombstones, newest }] = [tableIn(chunk), chunk]
        if (table.size > 0) yield { tombstones, newest, shard: [first, firstShards(shape)] }
        after = chunk.isLast ? undefined : lastHashOf(table)
      }
    }
    return
  }
}

/** One of the shards that are read side by side. */
interface ChildPages {
  readonly shard: number
  /** The key of the last record that was decoded. */
  after: string | null
  /** The rest of the current page, in reverse order. */
  records: ReadReply<'export'>['records']
  next?: { readonly places: readonly number[], readonly entries: Entry[] } | undefined
  isMore: boolean
}

function nextOf (child: ChildPages, limits: Limits): ChildPages['next'] {
  const record = child.next === undefined ? child.records.pop() : undefined
  if (record === undefined) return child.next
  const entries = decodeSentEntries(record[1], limits)
  child.after = entries[0]?.key ?? child.after
  return child.next = { places: record[0], entries }
}
