/** The parts of a cache that a provider needs. They stand here so that no user sees them. */
import type { DocumentReader } from '../../pubsub/views/document-reader.js'
import type { DocumentChange } from './document-edits.js'
import type { AckOptions } from './write-options.js'

export interface DocumentParts {
  /** @throws as `getDocument` does at once */
  readonly readerOf: (key: string, field: string) => DocumentReader
  /** As `applyUpdate`, for the generation that the reader follows. */
  readonly write: (change: DocumentChange, options: AckOptions) => Promise<void>
}

/** By cache. */
export const documentPartsOf = new WeakMap<object, DocumentParts>()
