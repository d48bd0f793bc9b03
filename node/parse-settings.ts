/**
 * Parses settings by their schema, and describes an invalid one by its name, its value and what is
 * allowed. The description is derived from the schema, so no range is written twice.
 */
import { knownNames } from '../engine/checks/known.js'
import { describe, isClassless, shortened } from '../engine/checks/plain.js'
import * as v from '../engine/checks/schema.js'
import { ConfigError } from '../engine/errors.js'

/** The parts of a valibot schema that descriptions are built from. */
export interface Described {
  readonly type: string
  /** The inner schema of an optional setting. */
  readonly wrapped?: Described
  /** The properties of an object. */
  readonly entries?: { readonly [name: string]: Described }
  /** The values of a record. */
  readonly value?: Described
  /** The items of an array. */
  readonly item?: Described
  /** The values of a picklist, or the schemas of a union. */
  readonly options?: readonly unknown[]
  readonly pipe?: ReadonlyArray<{ readonly type: string, readonly requirement?: unknown }>
}

/** Settings whose values must not appear in a log. */
const SECRETS: ReadonlySet<unknown> = new Set(['nats', 'pass', 'token', 'authenticator'])

/** @throws ConfigError naming the setting, its value and what is allowed */
export function parseSettings<T extends v.GenericSchema> (
  schema: T,
  value: unknown
): v.InferOutput<T> {
  assertObjects(schema, value, '')
  const parsed = v.safeParse(schema, value)
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  const keys = issue.path?.map(({ key }) => String(key)) ?? []
  const name = keys.map(key => shortened(key)).join('.') || 'configuration'
  if (issue.type === 'check') throw new ConfigError(`${name}: ${issue.message}`)
  const last = keys.at(-1) ?? ''
  const parents = keys.slice(0, -1).reduce<Described | undefined>(childSchema, schema)
  const setting = keys.length === 0 ? schema : childSchema(parents, last)
  if (setting === undefined) {
    const known = Object.keys(unwrapOptional(parents)?.entries ?? {})
    throw new ConfigError(`${name} is not a setting; ${knownNames(last, known)}`)
  }
  const allowed = describeSchema(setting)
  if (issue.input === undefined && keys.length > 0) {
    throw new ConfigError(`${name} is missing; it must be ${allowed}`)
  }
  throw new ConfigError(
    `${name} must be ${allowed}, got ${
      SECRETS.has(last) ? `a ${typeof issue.input}` : describeValue(issue.input)
    }`
  )
}

/**
 * @throws ConfigError for an object that does not keep its contents in properties, such as a Map
 */
function assertObjects (schema: Described, value: unknown, path: string): void {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return
  const names = Object.keys(value)
  if (names.length === 0 && !isClassless(value)) {
    throw new ConfigError(
      `${path || 'configuration'} must be ${describeSchema(schema)}, got ${describe(value)}`
    )
  }
  for (const name of names) {
    const part = childSchema(schema, name)
    if (part === undefined) continue
    const below = path === '' ? shortened(name) : `${path}.${shortened(name)}`
    assertObjects(part, (value as { readonly [name: string]: unknown })[name], below)
  }
}

export function unwrapOptional (schema: Described | undefined): Described | undefined {
  return schema?.wrapped === undefined ? schema : unwrapOptional(schema.wrapped)
}

function childSchema (schema: Described | undefined, key: string): Described | undefined {
  const { entries, value, item } = unwrapOptional(schema) ?? {}
  if (entries === undefined) return value ?? item
  return Object.hasOwn(entries, key) ? entries[key] : undefined
}

/** Says in words which values a setting can have. */
function describeSchema (schema: Described): string {
  const { type, wrapped, entries, item, options = [], pipe = [] } = schema
  const bound = (of: string): string | undefined => {
    const found = pipe.find(step => step.type === of)
    return found === undefined ? undefined : String(found.requirement)
  }
  if (wrapped !== undefined) return describeSchema(wrapped)
  if (entries !== undefined) return `an object of ${Object.keys(entries).join(', ')}`
  switch (type) {
    case 'number':
      return `a ${bound('integer') === undefined ? '' : 'whole '}number from ${
        bound('min_value')
      } to ${bound('max_value')}`
    case 'string':
      return 'a string'
    case 'array':
      return `an array of ${bound('min_length') ?? '0'} or more, each ${
        item === undefined ? 'of any kind' : describeSchema(item)
      }`
    case 'custom':
      return 'a function'
    case 'record':
      return 'an object with names as keys'
    case 'picklist':
      return options.map(option => JSON.stringify(option)).join(' or ')
    case 'union':
      return options.map(option => describeSchema(option as Described)).join(', or ')
    default:
      return `a ${type}`
  }
}

function describeValue (value: unknown): string {
  return typeof value === 'number' ? String(value) : describe(value)
}
