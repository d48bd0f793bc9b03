/**
 * Converts a Yjs document to a value: an object with a property for each non-empty top-level type.
 *
 * An update does not say what a top-level type is, so the type is inferred from its content. It is
 * not declared on the document, because a later update may give it other content.
 */
import type { Value } from '../base/values.js'
import { yjs, type Yjs } from './load.js'

/**
 * The deepest nesting of objects and arrays, including the document. All values have this limit.
 */
export const MAX_JSON_DEPTH = 16

export function jsonOf (doc: Yjs.Doc): Value {
  const Y = yjs()
  let snapshot: Yjs.Snapshot | undefined
  const roots = [...doc.share].map(([name, root]): [string, unknown] => {
    const items = Y.getTypeChildren(root).filter(item => !item.deleted && item.countable)
    if (items.length > 0) return [name, sequenceOf(items)]
    const entries = Y.typeMapGetAllSnapshot(root, snapshot ??= Y.snapshot(doc))
    return [name, Object.keys(entries).length > 0 ? entries : undefined]
  })
  return objectOf(roots, 0)
}

/** A text, an XML fragment or an array, as their `toJSON` gives it. */
function sequenceOf (items: readonly Yjs.Item[]): unknown {
  const Y = yjs()
  const contents = items.map(({ content }) => content)
  if (contents.some(it => it instanceof Y.ContentString || it instanceof Y.ContentEmbed)) {
    return contents.map(it => it instanceof Y.ContentString ? it.str : '').join('')
  }
  const values = contents.flatMap((content): unknown[] => content.getContent())
  return values.every(isXml) ? values.map(xmlOf).join('') : values
}

export function isXml (value: unknown): value is Yjs.XmlFragment | Yjs.XmlText {
  const Y = yjs()
  return value instanceof Y.XmlFragment || value instanceof Y.XmlText
}

/** A read must not fail, even of XML that is nested too deeply for the stack. */
function xmlOf (node: Yjs.XmlFragment | Yjs.XmlText): string {
  try {
    return node.toString() as string
  } catch {
    return ''
  }
}

/** Anything that a Value cannot represent becomes null, as in JSON. */
function valueOf (value: unknown, depth: number): Value {
  const Y = yjs()
  if (typeof value === 'string') return value.toWellFormed()
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : null // no -0
  if (typeof value === 'bigint') return String(value)
  if (typeof value === 'boolean') return value
  if (isXml(value)) return xmlOf(value).toWellFormed()
  if (value instanceof Y.Text) return value.toJSON().toWellFormed()
  if (value instanceof Uint8Array) return Uint8Array.from(value)
  if (depth >= MAX_JSON_DEPTH) return null
  if (value instanceof Y.Array || Array.isArray(value)) {
    const items: unknown[] = Array.isArray(value) ? value : value.toArray()
    return Object.freeze(items.map(item => valueOf(item, depth + 1)))
  }
  if (value instanceof Y.Map) return objectOf([...value.entries()], depth)
  if (value instanceof Y.Doc) return objectOf([['guid', value.guid]], depth)
  return typeof value === 'object' && value !== null ? objectOf(Object.entries(value), depth) : null
}

/** Sorted, because the order of a map depends on the order in which its updates arrived. */
function objectOf (entries: ReadonlyArray<[string, unknown]>, depth: number): Value {
  const kept = entries.filter(([name, value]) => value !== undefined && name !== '__proto__')
    .sort(([a], [b]) => a < b ? -1 : 1)
    .map(([name, value]) => [name.toWellFormed(), valueOf(value, depth + 1)] as const)
  return Object.freeze(Object.fromEntries(kept))
}
