/**
 * The details of one record: each field with its kind, its times and its writers. The writer of a
 * field is the node that accepted the write, because an entry does not identify the calling
 * program.
 *
 * A record is followed as a stream of full states, and the page shows the differences. So the page
 * also finds what changed while it was disconnected.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { FieldKind } from '../../engine/fields/kinds.js'
import { limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { entriesOf, fieldsWithStates } from '../../engine/record/record.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { LocalNode } from '../../node/life/local-node.js'
import { readEntries, versionsIn, type FieldVersions } from '../../pubsub/views/field-versions.js'
import { readersOf } from '../readers.js'
import { textOfValue } from './shown-fields.js'
import { writerNamesOf } from './writers.js'

/** Enough for a human reader. A record that changes faster is sent in its latest state. */
const STATES_PER_SECOND = 4

/** Times are microseconds since 1970. */
export interface DetailedField {
  readonly name: string
  readonly text: string
  readonly kind: FieldKind
  readonly version: number
  /** The time of its last write. */
  readonly writtenAt: number
  readonly expires: number | undefined
  /** Null stands for a writer whose name no node knows. */
  readonly writers: ReadonlyArray<string | null>
}

/** A field that the record no longer has, for as long as its tombstone is kept. */
export interface EndedField {
  readonly name: string
  readonly endedAt: number
  readonly hasExpired: boolean
}

export interface DetailedRecord {
  readonly key: string
  readonly shard: number
  readonly group: number
  /** Empty if there is no such record. */
  readonly fields: readonly DetailedField[]
  readonly unlisted: number
  readonly ended: readonly EndedField[]
  /** The time of its last delete or replacement, for as long as that is kept. */
  readonly clearedAt: number | undefined
  /** The time of its last write, also to a field that is not listed. */
  readonly writtenAt: number
}

/** @throws the errors of Cache.versionsOf */
export async function detailsOf (
  node: LocalNode,
  cache: Cache,
  key: string,
  signal: AbortSignal
): Promise<DetailedRecord> {
  const readers = readersOf(cache)
  const head = await readEntries(readers, key, { signal })
  const [entries, now] = [entriesOf(head), readers.ports.clock.wallMs() * 1000]
  const versions = (head && versionsIn(head, now)) ?? {}
  const all = Object.entries(versions).sort(([a], [b]) => a < b ? -1 : 1)
  const shown = all.slice(0, limits.maxDashboardFields)
  const origins = originsOf(entries, shown.map(([name]) => name))
  const ids = new Set(origins.values().flatMap(({ writers }) => writers))
  const names = await writerNamesOf(node, cache, [...ids])
  const fields = shown.map(([name, { value, kind, version, expires }]): DetailedField => {
    const { writtenAt = 0, writers: its = [] } = origins.get(name) ?? {}
    const text = textOfValue(value, limits.maxDashboardValueChars)
    const writers = [...new Set([...its].map(id => names.get(id) ?? null))]
      .sort((a, b) => String(a).localeCompare(String(b)))
    return { name, text, kind, version, writtenAt, expires, writers }
  })
  const { topology } = readers.router
  const shard = topology.shardOf(key)
  return {
    key,
    shard,
    group: topology.groupOf(shard),
    fields,
    unlisted: all.length - shown.length,
    ended: endedFieldsOf(entries, versions, now).slice(0, limits.maxDashboardFields),
    clearedAt: entries.find(({ clears }) => clears)?.stamp,
    writtenAt: entries.reduce((latest, { writtenAt }) => Math.max(latest, writtenAt), 0)
  }
}

/** By field, the time of its last write, and the incarnations that wrote it. */
function originsOf (entries: readonly Entry[], names: readonly string[]) {
  const origins = new Map(names.map(name => [name, { writtenAt: 0, writers: new Set<number>() }]))
  for (const entry of entries) {
    for (const name of [...entry.shape.names.slice(0, entry.shape.set), ...fieldsWithStates(entry)]) {
      const origin = origins.get(name)
      if (origin === undefined) continue
      origin.writtenAt = Math.max(origin.writtenAt, entry.writtenAt)
      if (origin.writers.size < limits.maxNodesNamed) origin.writers.add(entry.lineage.of)
    }
  }
  return origins
}

/**
 * The tombstone of an expired field carries the time of its write, so `expires` is used as its end
 * instead.
 */
function endedFieldsOf (entries: readonly Entry[], live: FieldVersions, now: number): EndedField[] {
  return entries.flatMap(({ shape, stamp, extra }) => {
    const expires = extra?.expires ?? 0
    return shape.names.flatMap((name, at) => {
      if (Object.hasOwn(live, name)) return []
      const hasExpired = expires > 0 && (shape.set === 0 || (at < shape.set && expires <= now))
      return { name, endedAt: hasExpired ? expires : stamp, hasExpired }
    })
  }).sort((a, b) => b.endedAt - a.endedAt)
}

/**
 * Yields the current record, and again whenever it may have changed, until the signal is aborted.
 * It also reads the record every few seconds, because the watch starts after the first read and
 * could miss a change.
 * @throws the errors of `watch` and `detailsOf`
 */
export async function* statesOf (
  node: LocalNode,
  cache: Cache,
  key: string,
  signal: AbortSignal
): AsyncGenerator<DetailedRecord, void, undefined> {
  const batches = cache.watch({ key, signal })
  const nextBatch = () => {
    const next = batches.next()
    next.catch(() => {}) // the race below throws it
    return next
  }
  for (let next = nextBatch(); !signal.aborted;) {
    yield await detailsOf(node, cache, key, signal)
    await sleep(1000 / STATES_PER_SECOND, undefined, { ref: false })
    const woke = await Promise.race([next, sleep(intervals.dashboardPollMs, null, { ref: false })])
    if (woke?.done === true) return
    if (woke !== null) next = nextBatch()
  }
}
