/** The checks that a replica makes before it accepts a Yjs update. */
import { isXml, MAX_JSON_DEPTH } from './json.js'
import { yjs, type Yjs } from './load.js'

export type DecodedUpdate = ReturnType<typeof Yjs.decodeUpdate>

/** XML is read as one string, so only the stack limits its depth. */
const MAX_XML_DEPTH = 256

/**
 * Also rejects updates on which Yjs would fail only later, once their dependencies have arrived.
 * @throws Error if the bytes are not a valid update in the V1 format
 */
export function decodeUpdate (update: Uint8Array): DecodedUpdate {
  const Y = yjs()
  const decoded = Y.decodeUpdate(update)
  // An update in the V2 format begins with a zero, and would be mistaken for an empty one.
  if (decoded.structs.length === 0 && decoded.ds.clients.size === 0 && update.length > 2) {
    throw new Error('it has bytes after its end, or is in the format V2')
  }
  for (const struct of decoded.structs) {
    if (struct.length === 0) throw new Error('it has an empty item')
    if (!(struct instanceof Y.Item)) continue
    const { id, origin, rightOrigin, parent } = struct
    for (const other of [origin, rightOrigin, parent]) {
      if (other instanceof Y.ID && other.client === id.client && other.clock >= id.clock) {
        throw new Error('an item refers to a later one')
      }
    }
  }
  return decoded
}

/** Whether part of an applied update is still waiting for an update that it depends on. */
export function isWaiting ({ structs, ds }: DecodedUpdate, { store }: Yjs.Doc): boolean {
  const Y = yjs()
  return structs.some(({ id, length }) => id.clock + length > Y.getState(store, id.client)) ||
    [...ds.clients].some(([client, ranges]) =>
      ranges.some(({ clock, len }) => clock + len > Y.getState(store, client))
    )
}

/** The approximate size of the updates in a document that wait for their dependencies. */
export function waitingBytes (doc: Yjs.Doc): number {
  const Y = yjs()
  // The update holds the deletions and everything that waits. The snapshot holds only the
  // deletions.
  const vector = Y.encodeStateVector(doc)
  return Y.encodeStateAsUpdate(doc, vector).length -
    (Y.encodeSnapshot(Y.snapshot(doc)).length - vector.length)
}

/** Whether an applied update has nested something deeper than a read would return. */
export function isTooDeep ({ structs }: DecodedUpdate, { store }: Yjs.Doc): boolean {
  const Y = yjs()
  return structs.some(struct => {
    if (!(struct instanceof Y.Item) || struct.content instanceof Y.ContentString) return false
    const values: unknown[] = struct.content instanceof Y.ContentDeleted
      ? []
      : struct.content.getContent()
    const own = values.reduce<number>((most, value) => Math.max(most, levelsOf(value)), 0)
    if (own === 0 && !values.some(isXml)) return false
    if (struct.id.clock >= Y.getState(store, struct.id.client)) return false
    const item = Y.getItem(store, struct.id)
    let [levels, xmlLevels] = [own + 1, 0]
    let parent = item.parent as Yjs.AbstractType<unknown> | null | undefined
    for (; parent !== null && parent !== undefined; parent = parent.parent) {
      if (isXml(parent)) xmlLevels++
      else levels++
      if (levels > MAX_JSON_DEPTH || xmlLevels >= MAX_XML_DEPTH) return true
    }
    return false
  })
}

/** A shared type counts as one level, because its content has items of its own. */
function levelsOf (value: unknown): number {
  const Y = yjs()
  if (value instanceof Y.AbstractType) return isXml(value) || value instanceof Y.Text ? 0 : 1
  if (value instanceof Y.Doc) return 1
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return 0
  return 1 + Object.values(value).reduce<number>((most, it) => Math.max(most, levelsOf(it)), 0)
}
