/**
 * Rejection of unknown options. A misspelled option would otherwise be ignored silently, so that a
 * consumer would run without its rate limit, or a node without its disk.
 */
import { describe, isClassless, shortened } from './plain.js'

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
