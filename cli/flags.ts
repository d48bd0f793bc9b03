/**
 * Parsers for the values of flags. Each returns a checked value, or throws an error that names the
 * flag, the value and what would be valid.
 */
import { describe } from '../engine/checks/arguments.js'
import { checkKey } from '../engine/base/values.js'
import { ConfigError, FutureVersionError } from '../engine/errors.js'
import { limits } from '../engine/limits.js'
import { messageOf } from '../engine/base/thrown.js'
import type { IndexDeclaration } from '../engine/query/query.js'
import type { NodeConfig } from '../node/config.js'
import { LOG_LEVELS, type LogLevel } from '../node/observe/logger.js'
import { checkGroup } from '../pubsub/consumer/options.js'
import type { WriteConcern } from '../replication/deltas/write-concern.js'
import { checkToken } from '../replication/transport/subjects.js'
import { parseEventTime } from '../connectors/files/values.js'

type Parse<T> = (text: string) => T
type Durability = NonNullable<NodeConfig['durability']>

export function wholeNumber (
  flag: string,
  min: number,
  max: number = Number.MAX_SAFE_INTEGER,
  unit?: string
): Parse<number> {
  return text => {
    const value = /^\d+$/.test(text) ? Number(text) : NaN
    if (!(value >= min && value <= max)) {
      throw new ConfigError(
        `${flag} ${describe(text)}: give a whole number ${
          max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`
        }${unit === undefined ? '' : `, in ${unit}`}`
      )
    }
    return value
  }
}

const POWERS: Readonly<Record<string, number>> = { k: 3, M: 6, B: 9 }

/** A whole number, with k, M or B for thousands, millions or billions: 1.5M. */
export function roundCount (flag: string, min: number, isWhole = true): Parse<number> {
  return text => {
    const [, digits, letter = ''] = /^(\d+(?:\.\d+)?)([kMB]?)$/.exec(text) ?? []
    const value = Number(`${digits}e${POWERS[letter] ?? 0}`)
    if (Number.isSafeInteger(isWhole ? value : Math.ceil(value)) && value >= min) return value
    throw new ConfigError(
      `${flag} ${describe(text)}: give a ${
        isWhole ? 'whole ' : ''
      }number of at least ${min}, such as 5000, 20k, 1.5M ` +
        'or 1B'
    )
  }
}

export function milliseconds (flag: string, min: number, max?: number): Parse<number> {
  return wholeNumber(flag, min, max, 'milliseconds')
}

/**
 * @param least the smallest valid number; default: any above 0
 * @param most the largest valid number; default: no limit
 */
export function positiveNumber (flag: string, least = 0, most = Infinity): Parse<number> {
  return text => {
    const value = text.trim() === '' ? NaN : Number(text)
    if (!(value > 0 && value < Infinity)) {
      throw new ConfigError(`${flag} ${describe(text)}: give a number above 0`)
    }
    if (value < least) {
      throw new ConfigError(`${flag} ${describe(text)}: give a number of at least ${least}`)
    }
    if (value > most) {
      throw new ConfigError(`${flag} ${describe(text)}: give a number of at most ${most}`)
    }
    return value
  }
}

export function startPosition (flag: string): Parse<'earliest' | 'latest' | number> {
  return text => {
    const from = text === 'earliest' || text === 'latest' ? text : parseEventTime(text)
    if (from !== undefined) return from
    throw new ConfigError(
      `${flag} ${describe(text)}: give earliest, latest, or a time such as 2027-01-04T09:00Z`
    )
  }
}

/**
 * Only the cluster knows its time, so a start position in the future is detected only by the call
 * that uses it.
 * @throws ConfigError in place of FutureVersionError, whose message blames a producer's clock
 */
export async function notInFuture<T> (
  flag: string,
  beginning: 'earliest' | 'latest' | number | undefined,
  call: () => Promise<T>
): Promise<T> {
  try {
    return await call()
  } catch (error) {
    if (!(error instanceof FutureVersionError) || typeof beginning !== 'number') throw error
    const date = new Date(beginning)
    const time = Number.isNaN(date.getTime()) ? beginning : date.toISOString()
    throw new ConfigError(
      `${flag} ${time} lies in the future: give a time that has passed, or latest`,
      error
    )
  }
}

export function eventTime (flag: string): Parse<number> {
  return text => {
    const atMs = parseEventTime(text)
    if (atMs !== undefined) return atMs
    throw new ConfigError(`${flag} ${describe(text)}: give a time such as 2027-01-04T09:00Z`)
  }
}

/** The returned parser carries its `choices`, for shell completion. */
export function oneOf<T extends string> (flag: string, choices: readonly T[]): Parse<T> {
  const parse: Parse<T> = text => {
    const found = choices.find(choice => choice === text)
    if (found === undefined) {
      throw new ConfigError(`${flag} ${describe(text)}: give one of ${choices.join(', ')}`)
    }
    return found
  }
  return Object.assign(parse, { choices })
}

export const durability: Parse<Durability> = oneOf('--durability', ['async', 'sync'])
export const logLevel: Parse<LogLevel> = oneOf('--log-level', LOG_LEVELS)

export function list (flag: string, example: string): Parse<string[]> {
  return text => {
    const items = text.split(',').map(item => item.trim())
    if (!items.includes('')) return items
    throw new ConfigError(
      `${flag} ${describe(text)}: give names with commas between them, such as ${flag} ${example}`
    )
  }
}

export const names = list('--fields', 'price,stock')

export const indexes: Parse<IndexDeclaration> = text => {
  const entries = text.split(',').map((index): [string, 'equality' | 'range'] => {
    const [, field = '', kind] = /^(.+?)=(equality|range)$/.exec(index.trim()) ?? []
    if (kind === 'equality' || kind === 'range') return [field, kind]
    throw new ConfigError(
      `--index ${describe(text)}: give fields with equality or range, such as --index ` +
        'country=equality,price=range'
    )
  })
  return Object.fromEntries(entries)
}

export const writeConcern: Parse<WriteConcern> = text => {
  const [, ofStores, count = text] = /^(durable:)?(.*)$/s.exec(text) ?? []
  if (text === 'in-sync' || text === 'buffered' || text === 'durable') return text
  const replicas = count === 'majority' || count === 'all'
    ? count
    : /^[1-9]\d*$/.test(count)
    ? Number(count)
    : undefined
  if (replicas !== undefined) return ofStores === undefined ? replicas : { durable: replicas }
  throw new ConfigError(
    `--ack ${describe(text)}: give in-sync, buffered, durable, majority, all or a number of ` +
      'replicas, or durable:2 for the stores of 2, durable:majority or durable:all'
  )
}

export const keyArgument: Parse<string> = text => {
  try {
    return checkKey(text, limits)
  } catch (error) {
    throw new ConfigError(`key ${describe(text)}: ${messageOf(error)}`, error)
  }
}

export const groupArgument: Parse<string> = text => {
  try {
    checkGroup(text, limits)
    return text
  } catch (error) {
    throw new ConfigError(`group ${describe(text)}: ${messageOf(error)}`, error)
  }
}

export const memberName: Parse<string> = text => {
  if (text !== '') return text
  throw new ConfigError('--member "": give a name, or leave it out')
}

export const zoneName: Parse<string> = text => {
  if (text !== '') return text
  throw new ConfigError('--zone "": give a name, or leave it out')
}

export const nodeArgument: Parse<string> = text => checkToken('node name', text)

export const storeArgument: Parse<string> = text => {
  if (text !== '') return text
  throw new ConfigError('store "": give the id of a store, or the name of its node')
}
