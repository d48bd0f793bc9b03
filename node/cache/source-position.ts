/** The position of an event in the log that it came from. */
import { hash53 } from '../../engine/base/hash.js'
import { checkText } from '../../engine/base/values.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'

export interface SourcePosition {
  /** The name of the log, such as a topic. Use a new name if its offsets ever start over. */
  readonly source: string
  /** Default: 0. */
  readonly partition?: number
  /** An integer from 0 up that grows within the partition. */
  readonly offset: number
}

const POSITION_KEYS: ReadonlySet<string> = new Set<keyof SourcePosition>(['source', 'partition',
  'offset'])

/** @throws TypeError, ValueError, LimitError naming the invalid property */
export function checkPosition (given: unknown, { maxIdBytes }: Limits): Required<SourcePosition> {
  if (!isPlainObject(given)) {
    throw new TypeError(`position must be { source, partition?, offset }, got ${describe(given)}`)
  }
  assertKnown(given, POSITION_KEYS, 'position')
  const { source, partition = 0, offset } = given
  if (typeof source !== 'string') {
    throw new TypeError(`position.source must be a string, got ${describe(source)}`)
  }
  if (source === '') throw new ValueError('position.source must not be empty')
  checkText(source, 'position.source', maxIdBytes)
  return {
    source,
    partition: checkPositionCount(partition, 'partition'),
    offset: checkPositionCount(offset, 'offset')
  }
}

function checkPositionCount (given: unknown, name: string): number {
  if (isCount(given)) return given
  throw new TypeError(`position.${name} must be a safe integer from 0 up, got ${describe(given)}`)
}

export function partitionNumberOf ({ source, partition }: Required<SourcePosition>): number {
  return hash53(`${partition} ${source}`)
}
