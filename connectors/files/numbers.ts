/**
 * Which numbers of a file stay numbers. JavaScript rounds to 53 bits without a word, and two ids
 * would become one. A number that would not read back as it was written is kept as text (SPEC I1).
 */

/** Longer numbers have more digits than a double can be printed with. */
const MOST_CHARS = 100
/** Every number that may be rounded matches this, and most lines do not. */
const MAY_BE_ROUNDED = /[\d.]{16}|\de[+-]?\d{3}/i

/**
 * Whether a number survives parsing: an integer must be safe, and any other number must match a
 * double in all its digits.
 * @param text a JSON number
 */
export function readsBack (text: string): boolean {
  const number = Number(text)
  if (!MAY_BE_ROUNDED.test(text)) return true
  if (text.length > MOST_CHARS) return false
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(number)
  const digits = digitsOf(text)
  if (digits === digitsOf(String(number))) return true
  // A double may be printed with more digits than it needs. A large whole one reads as an id.
  return digits !== '' && Math.abs(number) <= Number.MAX_SAFE_INTEGER &&
    digits === digitsOf(number.toPrecision(digits.length))
}

/** The significant digits. */
function digitsOf (text: string): string {
  return text.replace(/e.*|[-.]/gi, '').replace(/^0+|0+$/g, '')
}

/** A dump prints doubles as JavaScript does, including large whole ones. */
export function readsBackInDump (text: string): boolean {
  return String(Number(text)) === text || readsBack(text)
}

/** Numbers that are not exact become text. @throws SyntaxError; RangeError for deep nesting */
export function parseJson (json: string, isExact = readsBack): unknown {
  return MAY_BE_ROUNDED.test(json) ? parseWithTexts(json, isExact) : JSON.parse(json)
}

export function parseWithTexts (json: string, staysNumber: (text: string) => boolean): unknown {
  return JSON.parse(
    json,
    (_, value: unknown, { source = '' }: { source?: string } = {}) =>
      typeof value === 'number' && !staysNumber(source) ? source : value
  )
}

/** A large whole number gets an exponent. Its digits alone would be read back as an id. */
export function textOfNumber (number: number): string {
  return Math.abs(number) > Number.MAX_SAFE_INTEGER ? number.toExponential() : String(number)
}
