/** Edits of documents. Each inserts a unique word into a text, and may delete another word. */
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import { yjs, type Yjs } from '../../../engine/yjs/load.js'
import { DOCUMENT_FIELD, WORDS, wordOf } from '../../judges/documents.js'
import type { DocumentChange, FieldOp } from '../../judges/field-op.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, type LoopPlan } from './operate.js'

const ALL: readonly WriteConcern[] = ['all']

export async function documents (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let round = 0; writer.going; round++) {
    if (random.chance(0.03)) {
      await acrossDelete(
        writer,
        fieldKey(writer, 'document', `deleted.${id}.${host.life}.${round}`)
      )
    }
    const done = edit(writer, fieldKey(writer, 'document', String(random.int(0, keys - 1))))
    if (random.chance(0.8)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

function edit (
  writer: Writer,
  key: string,
  concerns?: readonly WriteConcern[]
): Promise<FieldOp<'document'> | undefined> {
  const { random, world: { model, limits } } = writer
  const { length: id } = model.fields.ops
  const body: DocumentChange = { action: 'edit', saw: [], removes: [] }
  const padding = random.chance(0.03) ? Math.min(limits.maxSequencedBytes * 1.5, 100_000) : 0
  const applyEdit = (doc: Yjs.Doc): void => {
    const [text, log] = [doc.getText('text'), doc.getMap('log')]
    const words = [...text.toJSON().matchAll(WORDS)]
    body.saw = [...log.keys()].map(Number)
    log.set(String(id), true)
    // Long words are deleted first, so that the document stays small.
    const old = words.find(([word]) => word.length > 100) ??
      (words.length > 0 && random.chance(0.4) ? random.pick(words) : undefined)
    if (old !== undefined) {
      body.removes = [Number(old[1])]
      text.delete(old.index, old[0].length)
    }
    const places = [0, ...[...text.toJSON().matchAll(WORDS)].map(it => it.index + it[0].length)]
    text.insert(random.pick(places), wordOf(id, padding))
  }
  return operate<'document'>(
    writer,
    key,
    body,
    (cache, options) => cache.edit(key, DOCUMENT_FIELD, applyEdit, options),
    concerns
  )
}

/** Deletes a document, writes to its old generation, and begins a new one. */
async function acrossDelete (writer: Writer, key: string): Promise<void> {
  const { host, random, world: { model }, options: { cache: name } } = writer
  if ((await edit(writer, key, ALL))?.outcome !== 'acked') return
  const old = await host.cacheOf?.(name)?.getDocument(key, DOCUMENT_FIELD).catch(() => undefined)
  if (old === undefined || !writer.going) return
  const deleted = await operate<'document'>(
    writer,
    key,
    { action: 'delete', saw: [], removes: [] },
    (cache, options) => cache.delete(key, options),
    ALL
  )
  if (deleted?.outcome !== 'acked') return
  const { doc, generation } = old
  const writeOld = (): Promise<unknown> => {
    doc.clientID = random.int(1, 2 ** 30)
    doc.getText('text').insert(0, wordOf(model.fields.ops.length, 0))
    const update = yjs().encodeStateAsUpdate(doc)
    return operate<'document'>(
      writer,
      key,
      { action: 'outdated', saw: [], removes: [] },
      (cache, options) => cache.applyUpdate(key, DOCUMENT_FIELD, update, { ...options, generation })
    )
  }
  for (const step of [writeOld, () => edit(writer, key), writeOld]) {
    await writer.sleep(random.between(0, 1000))
    if (writer.going) await step()
  }
}
