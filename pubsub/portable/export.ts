/**
 * All that a cache keeps, shard by shard and by key, each page from one proven holder. It is no
 * snapshot: a record is whole, and as it was when its page was read.
 *
 * The heirs of a first shard are read side by side, as one. So the order is the same before and
 * after a split, and an export goes on behind any key across it (SPEC R66).
 */
import type { CallOptions } from '../../engine/calls/call.js'
import { turnsOf } from '../../engine/turns.js'
import type { ReadContext } from '../context.js'
import { lastHashOf, tableIn } from '../../replication/peers/tombstone-transfer.js'
import type { Asked, ReadReply } from '../requests/request-protocol.js'
import { entriesSent } from '../requests/sent-entries.js'
import { EXPORT_FORM, exportedOf, type Exported, type ExportedTombstones } from './exported.js'
import { unlessSplit } from '../requests/across-splits.js'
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

/** @throws UnavailableError or TimeoutError when no holder answers, AbortedError */
export async function* exportAll (
  context: ReadContext,
  { after: first, groups = [], ...bounds }: ExportOptions
): AsyncGenerator<Exported, void, undefined> {
  const { router, requests, limits, ports } = context
  const turns = turnsOf(ports)
  if (router.isUnheard) await requests.heard(router, requests.begin(bounds))
  const { cache, topology } = router
  const firstShard = first === undefined ? 0 : topology.firstOf(topology.shardOf(first))
  const resets = new Set<number>()
  let [end, deletedUntil] = [0, 0]
  yield {
    millpondExport: EXPORT_FORM,
    cache,
    groups,
    ...first === undefined ? {} : { after: first }
  }
  const read = async (heir: HeirPages, by: Topology, sources: Sources): Promise<boolean> => {
    const { shard, after } = heir
    const request = { cache, shape: by.shape, shard, after, consumerGroups: [...groups] }
    const call = requests.begin(bounds)
    const asking = requests.askHolder(router, by.groupOf(shard), 'export', request, call)
    const page = await unlessSplit(router, by, asking)
    if (page === undefined) return false
    for (const place of page.resets) resets.add(place)
    deletedUntil = Math.max(deletedUntil, page.forgotten)
    sources.hasTombstones ||= page.hasTombstones
    if (sources.incarnations.getOrInsert(shard, page.incarnation) !== page.incarnation) {
      sources.areMixed = true
    }
    heir.records = page.records.toReversed()
    heir.isMore = page.more
    return true
  }
  for (let shard = firstShard; shard < firstShards(topology.shape); shard++) {
    let after = shard === firstShard ? first ?? null : null
    const sources = { incarnations: new Map(), hasTombstones: false, areMixed: after !== null }
    let [by, heirs]: [Topology | undefined, HeirPages[]] = [undefined, []]
    for (;;) {
      if (by === undefined) {
        by = router.topology
        heirs = by.heirsOf(shard).map(heir => ({ shard: heir, after, records: [], isMore: true }))
      }
      const unread = heirs.find(it => nextOf(it, limits) === undefined && it.isMore)
      if (unread !== undefined) {
        if (!await read(unread, by, sources)) [by, sources.areMixed] = [undefined, true]
        continue
      }
      const [heir] = heirs.filter(({ next }) => next !== undefined)
        .sort((a, b) => (a.after as string) < (b.after as string) ? -1 : 1)
      if (heir?.next === undefined) break
      const { places, entries } = heir.next
      heir.next = undefined
      after = heir.after
      if (turns.isOver()) await turns.next()
      const seenBy = groups.filter((_, place) => places.includes(place))
      for (const entry of exportedOf(entries)) {
        end++
        yield seenBy.length === 0 ? entry : { ...entry, seenBy }
      }
    }
    if (!sources.hasTombstones && !sources.areMixed) continue
    // After the records, so that a tombstone which is purged meanwhile is in one or the other.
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
 * Where the records of a first shard came from. Replicas purge at different times, so a delete may
 * be missing from the records of one and from the compacted tombstones of another.
 */
interface Sources {
  /** By child shard. */
  readonly incarnations: Map<number, number>
  hasTombstones: boolean
  /** Whether more than one replica may have answered: then unpurged tombstones are added. */
  areMixed: boolean
}

/** Of an original shard and its children. After a split or a failover, some come twice. */
async function* tombstonesOf (
  { router, requests }: ReadContext,
  first: number,
  { incarnations, areMixed }: Sources,
  bounds: CallOptions
): AsyncGenerator<ExportedTombstones, void, undefined> {
  attempts: for (let withUnpurged = areMixed;; withUnpurged = true) {
    const { cache, topology, topology: { shape } } = router
    for (const shard of topology.heirsOf(first)) {
      for (let after: string | null | undefined = null; after !== undefined;) {
        const request: Omit<Asked<'tombstones'>, 'op'> = {
          cache,
          shape,
          shard,
          after,
          withUnpurged
        }
        const [call, group] = [requests.begin(bounds), topology.groupOf(shard)]
        const asking = requests.askHolder(router, group, 'tombstones', request, call)
        const piece: ReadReply<'tombstones'> | undefined = await unlessSplit(
          router,
          topology,
          asking
        )
        if (piece === undefined) continue attempts
        if (!withUnpurged && piece.incarnation !== incarnations.get(shard)) continue attempts
        const [table, { rows: tombstones, newest }] = [tableIn(piece), piece]
        if (table.size > 0) yield { tombstones, newest, shard: [first, firstShards(shape)] }
        after = piece.isLast ? undefined : lastHashOf(table)
      }
    }
    return
  }
}

/** One of the shards that are read side by side. */
interface HeirPages {
  readonly shard: number
  /** The key of the last record that was decoded. */
  after: string | null
  /** The rest of its page, the first one last. */
  records: ReadReply<'export'>['records']
  next?: { readonly places: readonly number[], readonly entries: Entry[] } | undefined
  isMore: boolean
}

function nextOf (heir: HeirPages, limits: Limits): HeirPages['next'] {
  const record = heir.next === undefined ? heir.records.pop() : undefined
  if (record === undefined) return heir.next
  const entries = entriesSent(record[1], limits)
  heir.after = entries[0]?.key ?? heir.after
  return heir.next = { places: record[0], entries }
}
