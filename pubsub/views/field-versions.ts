/**
 * The fields of a record, each with the version that decides conflicts (SPEC I8). This explains why
 * a write had no effect. It uses the same request as an import.
 */
import type { Value } from '../../engine/base/values.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { FieldKind } from '../../engine/fields/kinds.js'
import type { Entry } from '../../engine/record/entry.js'
import { fieldsOf, kindIn } from '../../engine/record/reading.js'
import { admit, entriesOf, fieldsWithStates, NO_SINKS, type Index } from '../../engine/record/record.js'
import type { ReadContext } from '../context.js'
import { decodeSentEntries } from '../requests/sent-entries.js'

/** Times are microseconds since 1970. */
export interface FieldVersion {
  readonly value: Value
  readonly kind: FieldKind
  /**
   * For a register, its event time or write time. For other kinds, the time of the latest change.
   */
  readonly version: number
  /** When the field expires. Set for a register that was written with `ttlMs`. */
  readonly expires?: number
}

export type FieldVersions = { readonly [field: string]: FieldVersion }

/** @throws UnavailableError or TimeoutError if no replica answers; AbortedError */
export async function readFieldVersions (
  context: ReadContext,
  key: string,
  options: CallOptions
): Promise<FieldVersions | undefined> {
  const head = await readEntries(context, key, options)
  return head && versionsIn(head, context.ports.clock.wallMs() * 1000)
}

/**
 * @returns the first entry of the record, which may be a tombstone
 * @throws the errors of readFieldVersions
 */
export async function readEntries (
  context: ReadContext,
  key: string,
  options: CallOptions
): Promise<Entry | undefined> {
  return (await readHistory(context, key, options)).head
}

/**
 * The entries of a record, and the greatest version among its purged tombstones (0 for none).
 * @throws the errors of readFieldVersions
 */
export async function readHistory (
  { router, requests, limits }: ReadContext,
  key: string,
  options: CallOptions
): Promise<{ readonly head: Entry | undefined, readonly buried: number }> {
  const call = requests.begin(options)
  if (router.isUndiscovered) await requests.heard(router, call)
  const { cache, topology } = router
  const asked = { cache, shape: topology.shape, keys: [key] }
  const [found] = await requests.askReplica(
    router,
    topology.groupOfKey(key),
    'standing',
    asked,
    call
  )
  if (found === undefined) {
    throw new EnvelopeError('shape', 'the reply to a request for a record is empty')
  }
  const index: Index = new Map()
  for (const entry of decodeSentEntries(found.entries, limits)) admit(index, entry, NO_SINKS)
  return { head: index.get(key), buried: found.buried }
}

export function versionsIn (head: Entry, now: number): FieldVersions | undefined {
  const fields = fieldsOf(head, now)
  if (fields === undefined) return undefined
  const [registers, claimed] = [new Map<string, Entry>(), new Map<string, number>()]
  for (const entry of entriesOf(head)) {
    for (const name of entry.shape.names.slice(0, entry.shape.set)) registers.set(name, entry)
    for (const name of fieldsWithStates(entry)) {
      claimed.set(name, Math.max(entry.version, claimed.get(name) ?? 0))
    }
  }
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]): [string, FieldVersion] => {
      const kind = kindIn(head, name, now) ?? 'register'
      const entry = kind === 'register' ? registers.get(name) : undefined
      const [version, expires] = [entry?.version ?? claimed.get(name) ?? 0, entry?.extra?.expires]
      return [name, { value, kind, version, ...expires && { expires } }]
    })
  )
}
