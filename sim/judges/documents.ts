/**
 * The oracle for documents (SPEC E34). Each edit adds its id to a map, and inserts a word into a
 * text.
 *
 * - A guaranteed edit is visible, unless it built on one that was lost.
 * - A word is visible exactly if its edit is, and no visible edit has deleted it.
 * - Nothing of a deleted generation is visible.
 */
import type { Fields } from '../../engine/base/values.js'
import { describe, unknownFieldIn, type FieldOracle } from './field-op.js'

export const DOCUMENT_FIELD = 'page'
export const WORDS = /\((\d+)_*\)/g

export function wordOf (id: number, padding: number): string {
  return `(${id}${'_'.repeat(padding)})`
}

/** The ids of the edits that a record shows, and its text. */
export function contentOf (fields: Fields): { edits: Set<number>, text: string } {
  const { log = {}, text = '' } = (fields[DOCUMENT_FIELD] ?? {}) as { log?: object, text?: string }
  return { edits: new Set(Object.keys(log).map(Number)), text }
}

export const checkDocuments: FieldOracle<'document'> = (fields, { ops, sure, final }) => {
  const { edits, text } = contentOf(fields)
  const possible = new Set(ops.filter(op => op.outcome !== 'unchanged').map(({ id }) => id))
  const words = [...text.matchAll(WORDS)].map(([, id]) => Number(id))
  const unknown = [...edits, ...words].find(id => !possible.has(id))
  if (unknown !== undefined) return `shows edit ${unknown}, which was refused or never made`
  if (text.replace(WORDS, '') !== '') return 'has a broken word'
  if (new Set(words).size < words.length) return 'has a word twice'
  if (!final) return unknownFieldIn(fields, [DOCUMENT_FIELD])

  const deletion = ops.find(({ id, body }) => body.action === 'delete' && possible.has(id))
  if (deletion !== undefined && !sure.has(deletion)) return null
  const current = ops.filter(op => op.body.action === 'edit' && op.id > (deletion?.id ?? -1))
  const revived = [...edits, ...words].find(id => !current.some(op => op.id === id))
  if (revived !== undefined) return `shows edit ${revived}, which is of a deleted generation`
  const lost = new Set(current.filter(op => !edits.has(op.id) && !sure.has(op)).map(({ id }) => id))
  for (const op of current) {
    const removals = current.filter(({ body }) => body.removes.includes(op.id))
    const isShown = words.includes(op.id)
    if (isShown && removals.some(({ id }) => edits.has(id))) return `${describe(op)} is not deleted`
    if (!sure.has(op) || op.body.saw.some(id => lost.has(id))) continue
    const mayBeDeleted = removals.some(({ id }) => possible.has(id))
    if (!edits.has(op.id) || (!isShown && !mayBeDeleted)) return `lacks ${describe(op)}`
  }
  return unknownFieldIn(fields, [DOCUMENT_FIELD])
}
