import { MillpondError } from '../../engine/errors.js'

/** A file sink or a command could not write its results, for example because the disk is full. */
export class OutputError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('OUTPUT_UNWRITABLE', message, { changed: 'no', retryable: false, cause })
  }
}
