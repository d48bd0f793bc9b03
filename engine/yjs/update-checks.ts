/** What a replica checks before it accepts a Yjs update. */
import { isXml, MAX_JSON_DEPTH } from './json.js'
import { yjs, type Yjs } from './load.js'

export type DecodedUpdate = ReturnType<typeof Yjs.decodeUpdate>

/** XML is read as one text, so only the stack limits its depth. */
const MAX_XML_DEPTH = 256

/**
 * Also refuses what Yjs would choke on only later, once the update's dependencies have arrived.
 * @throws Error if the bytes are no update in the format V1
 */
export function decodeUpdate (update: Uint8Array): DecodedUpdate {
  const Y = yjs()
  const decoded = Y.decodeUpdate(update)
  // An update in the format V2 begins with a zero, and would pass for an empty one.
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

/** Whether a part of an update, which was applied, waits for another update. */
export function isWaiting ({ structs, ds }: DecodedUpdate, { store }: Yjs.Doc): boolean {
  const Y = yjs()
  return structs.some(({ id, length }) => id.clock + length > Y.getState(store, id.client)) ||
    [...ds.clients].some(([client, ranges]) =>
      ranges.some(({ clock, len }) => clock + len > Y.getState(store, client))
    )
}

/** About how many bytes of updates wait in a document. */
export function waitingBytes (doc: Yjs.Doc): number {
  const Y = yjs()
  // The first has the deletions and all that waits, and the second only the deletions.
  const vector = Y.encodeStateVector(doc)
  return Y.encodeStateAsUpdate(doc, vector).length -
    (Y.encodeSnapshot(Y.snapshot(doc)).length - vector.length)
}

/** Whether an update, which was applied, has nested something deeper than a reader gets it. */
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
