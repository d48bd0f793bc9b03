import type { DocumentReader } from '../../pubsub/views/document-reader.js'
import type { DocumentChange } from './document-edits.js'
import type { AckOptions } from './write-options.js'

export interface DocumentParts {
  /** @throws the errors that `getDocument` throws at once */
  readonly readerOf: (key: string, field: string) => DocumentReader
  /** Like `applyUpdate`, for the generation that the reader follows. */
  readonly write: (change: DocumentChange, options: AckOptions) => Promise<void>
}

export const documentPartsOf = new WeakMap<object, DocumentParts>()
