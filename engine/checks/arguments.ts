/**
 * Checks of the arguments that an application passes: objects, options, adapters, limits and names.
 * The helpers that describe any value in an error message are here too. engine/limits.ts imports
 * this file, so it must not import engine/limits.ts.
 */

/** Whether a value is an object without a class, such as a literal or decoded data. */
export function isPlainObject (value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype = prototypeOf(value)
  return prototype === Object.prototype || prototype === null
}

/**
 * Whether an object is a literal, possibly from another realm, and so can be an empty options
 * object. A Date, a Map, a promise or another class instance is not.
 */
export function isClassless (value: object): boolean {
  for (let of = prototypeOf(value); of !== null; of = prototypeOf(of)) {
    // The last prototype in the chain is the Object.prototype of the object's realm.
    if (of === undefined) return false
    if (prototypeOf(of) !== null && Object.hasOwn(of, 'constructor')) return false
  }
  return true
}

/**
 * Whether a value is a real Uint8Array. Any use of an object that only imitates one would throw.
 */
export function isBytes (value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && value instanceof Uint8Array
}

/** Returns undefined if the prototype cannot be read, as with a revoked proxy. */
function prototypeOf (value: object): object | null | undefined {
  try {
    return Object.getPrototypeOf(value) as object | null
  } catch {
    return undefined
  }
}

/** The most characters that a message quotes from a string, which may be megabytes long. */
const MAX_QUOTED = 40
/** Only a bigint of smaller magnitude is printed. Printing a huge one can take minutes. */
const MOST_DIGITS = 10n ** BigInt(MAX_QUOTED)

/** Describes any value briefly for an error message. Never throws. */
export function describe (value: unknown): string {
  try {
    return describeOrThrow(value)
  } catch {
    return 'a value that cannot be printed'
  }
}

/** Truncates a string for an error message. */
export function shortened (text: string, most = MAX_QUOTED): string {
  return text.length > most ? `${text.slice(0, most)}…` : text
}

function describeOrThrow (value: unknown): string {
  switch (typeof value) {
    case 'string':
      return JSON.stringify(shortened(value))
    case 'symbol':
      return `symbol ${shortened(String(value))}`
    case 'bigint':
      return value > -MOST_DIGITS && value < MOST_DIGITS
        ? `bigint ${value}`
        : `a bigint of more than ${MAX_QUOTED} digits`
    case 'function':
      return namedAs('a function', value.name)
    case 'object':
      break
    default:
      return value === undefined ? 'undefined' : `${typeof value} ${String(value)}`
  }
  if (value === null) return 'null'
  if (Array.isArray(value)) return 'an array'
  if (value instanceof Date) return `a Date (${describeDate(value)})`
  const name: unknown = value.constructor?.name
  return typeof name === 'string' && name !== ''
    ? `a ${shortened(name)}`
    : 'an object of an unknown class'
}

function namedAs (what: string, name: unknown): string {
  return typeof name === 'string' && name !== '' ? `${what} ${shortened(name)}` : what
}

function describeDate (date: Date): string {
  const ms = Date.prototype.getTime.call(date)
  return Number.isNaN(ms) ? 'invalid' : Date.prototype.toISOString.call(date)
}

/** Avoids `instanceof`, because the application may have replaced the global Promise. */
export function isThenable (value: unknown): value is Promise<unknown> {
  return typeof (value as { then?: unknown } | null | undefined)?.then === 'function'
}

/*
 * Rejection of unknown options. A misspelled option would otherwise be ignored silently, so that a
 * consumer would run without its rate limit, or a node without its disk.
 */

/**
 * Rejects unknown options. It costs one lookup per given option, which is cheap enough for writes.
 * An option that is undefined counts as absent. A Date, a Map, a promise or any other class
 * instance is rejected unless it has a known option.
 * @param where the name of the call, for the message
 * @throws TypeError naming the unknown option and the known ones
 */
export function assertKnown (options: unknown, known: ReadonlySet<string>, where: string): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw new TypeError(`the options of ${where} must be an object, got ${describe(options)}`)
  }
  let isNamed = false
  for (const name in options) {
    if (known.has(name)) isNamed = true
    if (known.has(name) || !Object.hasOwn(options, name)) continue
    if ((options as { readonly [name: string]: unknown })[name] === undefined) continue
    throw new TypeError(
      `${shortened(name)} is not an option of ${where}; ${knownNames(name, known)}`
    )
  }
  if (isNamed || isClassless(options) || hasKnownOption(options, known)) return
  throw new TypeError(
    `the options of ${where} must be an object with named options, got ${describe(options)}`
  )
}

/**
 * Copies the known options, including inherited ones and accessors. This is for calls that use
 * their options later, when the caller may have changed the object.
 */
export function readOptions<T extends object> (options: T, known: ReadonlySet<string>): T {
  const given = options as { readonly [name: string]: unknown }
  return Object.fromEntries(
    [...known].map(name => [name, given[name]] as const).filter(([, value]) => value !== undefined)
  ) as T
}

/** Whether the object has a known option. This also finds accessors, which `for...in` skips. */
function hasKnownOption (options: object, known: ReadonlySet<string>): boolean {
  for (const name of known) if (name in options) return true
  return false
}

/** Lists the valid names for an error message. A close match for `name` comes first. */
export function knownNames (name: string, known: Iterable<string>): string {
  const names = [...known]
  if (names.length === 0) return 'it has none'
  const distances = new Map(names.map(other => [other, editDistance(name, other)]))
  const nearest = names.reduce((a, b) =>
    (distances.get(b) ?? Infinity) < (distances.get(a) ?? Infinity) ? b : a
  )
  const isNear = (distances.get(nearest) ?? Infinity) <= Math.max(2, nearest.length / 2)
  return 'valid names are ' +
    ((isNear ? [nearest, ...names.filter(other => other !== nearest)] : names).join(', '))
}

/** The Levenshtein distance, ignoring case. */
function editDistance (a: string, b: string): number {
  const from = a.slice(0, 100).toLowerCase()
  const to = b.toLowerCase()
  let row = Array.from({ length: to.length + 1 }, (_, i) => i)
  for (let i = 1; i <= from.length; i++) {
    const next = [i]
    for (let j = 1; j <= to.length; j++) {
      next.push(Math.min(
        (row[j] ?? 0) + 1,
        (next[j - 1] ?? 0) + 1,
        (row[j - 1] ?? 0) + (from[i - 1] === to[j - 1] ? 0 : 1)
      ))
    }
    row = next
  }
  return row[to.length] ?? 0
}

/*
 * Checks of objects that the application supplies, so that a mistake does not first surface in a
 * timer.
 */

/**
 * @param calls the dotted paths of the required methods
 * @throws TypeError naming the part and the missing method
 */
export function assertMethods (part: string, given: unknown, calls: readonly string[]): void {
  const [missing] = missingMethods(given, calls)
  if (missing === undefined) return
  throw new TypeError(
    `${part} must be an object with ${calls.join(', ')}, got ${describe(given)}: ` +
      `${part}.${missing} is ${describe(valueAtPath(given, missing))}`
  )
}

/** Returns those of the dotted paths at which `given` has no function. */
export function missingMethods (given: unknown, calls: readonly string[]): string[] {
  return calls.filter(call => typeof valueAtPath(given, call) !== 'function')
}

function valueAtPath (given: unknown, path: string): unknown {
  return path.split('.').reduce<unknown>(
    (object, name) => (object as { readonly [name: string]: unknown } | null | undefined)?.[name],
    given
  )
}

/* Checks of the limits (engine/limits.ts) that are passed to an adapter. */

/**
 * Like assertLimits, but checks only the limits that an adapter enforces.
 * @param names the limits to check, which must be positive integers
 * @throws TypeError naming the invalid limit
 */
export function assertBounds (given: unknown, names: readonly string[]): void {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(`limits must be the result of limitsWith(), got ${describe(given)}`)
  }
  for (const name of names) {
    const bound = (given as { readonly [name: string]: unknown })[name]
    if (Number.isSafeInteger(bound) && (bound as number) >= 1) continue
    const shown = typeof bound === 'number' ? bound : describe(bound)
    throw new TypeError(`limits.${name} is ${shown}; use a whole number from 1 up`)
  }
}

/* Names of clusters, caches and nodes. Each must be valid as one token of a NATS subject. */

export const MAX_NAME_CHARS = 64

const NAME = new RegExp(`^[A-Za-z0-9_-]{1,${MAX_NAME_CHARS}}$`)

export function isToken (text: string): boolean {
  return NAME.test(text)
}

/**
 * The most bytes that an encoded entry takes apart from its fields (engine/record/entry-codec.ts).
 * These are the key, five timestamps of at most 9 bytes (version, stamp, write time, expiry and
 * late event time), the flags, the number of the field layout, and the length prefixes. Both the
 * validation of values and the consistency check of the limits use this.
 */
export function maxOverheadBytes ({ maxKeyBytes }: { readonly maxKeyBytes: number }): number {
  return maxKeyBytes + 64
}
