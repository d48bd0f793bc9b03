/** The error of all that writes results: a file sink, and the command line. */
import { MillpondError } from '../../engine/errors.js'

/** The results could not be written: the disk is full, say. */
export class OutputError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('OUTPUT_UNWRITABLE', message, { changed: 'no', retryable: false, cause })
  }
}
