/** The parts of a cache that connectors need. They stand here so that no user sees them. */
import type { TurnPorts } from '../../engine/turns.js'
import type { Row } from '../../engine/row/row.js'
import type { WriteCall } from './write-call.js'
import type { PutOptions } from './write-options.js'

export interface PutParts {
  readonly ports: TurnPorts
  /** The halves of a put. Each throws as put does. */
  readonly check: (key: string, fields: unknown) => Row
  readonly send: (key: string, row: Row, options: PutOptions) => Pick<WriteCall, 'listen'>
  /** Whether a write to another process would wait for room. */
  readonly isWindowFull: () => boolean
  /** As send, with exactly this version. `ttlMs` counts from now, and `at` is not used. */
  readonly sendBackdated: (
    key: string,
    row: Row,
    version: number,
    options: PutOptions
  ) => Promise<void>
  /** The time of the nodes, as a version. */
  readonly now: () => number
  /** @throws as put does for this event time */
  readonly versionAt: (at: Date | number) => number
}

/** By cache. */
export const putPartsOf = new WeakMap<object, PutParts>()
