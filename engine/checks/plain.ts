/**
 * Plain objects, and values in words for messages: shared by every check on what a caller passes.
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
