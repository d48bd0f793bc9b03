/** The parts of a cache that connectors need. They stand here so that no user sees them. */
import type { SlicerPorts } from '../../engine/turns.js'
import type { Row } from '../../engine/row/row.js'
import type { WriteCall } from './write-call.js'
import type { PutOptions } from './write-options.js'

export interface PutParts {
  readonly ports: SlicerPorts
  /** `check` and `send` are the two halves of a put, and throw its errors. */
  readonly check: (key: string, fields: unknown) => Row
  readonly send: (key: string, row: Row, options: PutOptions) => Pick<WriteCall, 'listen'>
  /** Whether a write to another process would be queued. */
  readonly isWindowFull: () => boolean
  /** Like `send`, but with exactly this version. `ttlMs` counts from now, and `at` is ignored. */
  readonly sendBackdated: (
    key: string,
    row: Row,
    version: number,
    options: PutOptions
  ) => Promise<void>
  /** The cluster time, as a version. */
  readonly now: () => number
  /** @throws the errors of `put` for an invalid event time */
  readonly versionAt: (at: Date | number) => number
}

export const putPartsOf = new WeakMap<object, PutParts>()
