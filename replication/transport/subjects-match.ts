/**
 * The grammar of subjects and patterns, and the matching of one against the other.
 *
 * A malformed subject must never reach a connection. NATS separates the words of a command by
 * spaces, so a subject with a space would become another command, and a subject that is too long
 * makes the server disconnect. Both adapters therefore check the same grammar, which is stricter
 * than NATS needs: printable ASCII, no empty token, and '*' and '>' only as whole tokens of a
 * pattern.
 */
import { describe } from '../../engine/checks/plain.js'
import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'

/** Every printable ASCII character but '.', '*' and '>'. */
const TOKEN = '[!-)+,/-=?-~-]+'
const SUBJECT = new RegExp(`^${TOKEN}(?:\\.${TOKEN})*$`)
const PATTERN = new RegExp(`^(?:>|(?:\\*|${TOKEN})(?:\\.(?:\\*|${TOKEN}))*(?:\\.>)?)$`)

/**
 * Checks a subject.
 * @throws LimitError if it is too long; TypeError if it is malformed
 */
export function assertSubject (subject: string, limits: Limits): void {
  if (typeof subject === 'string' && subject.length > limits.maxSubjectBytes) {
    throw new LimitError(
      `subject of ${subject.length} bytes: at most ${limits.maxSubjectBytes} are allowed`
    )
  }
  if (typeof subject !== 'string' || !SUBJECT.test(subject)) {
    throw new TypeError(
      `not a subject: ${
        describe(subject)
      }; it must be tokens of printable ASCII joined by '.', without '*' and '>'`
    )
  }
}

/**
 * Checks a subscription pattern.
 * @throws LimitError if it is too long; TypeError if it is malformed
 */
export function assertPattern (pattern: string, limits: Limits): void {
  if (typeof pattern === 'string' && pattern.length > limits.maxSubjectBytes) {
    throw new LimitError(
      `pattern of ${pattern.length} bytes: at most ${limits.maxSubjectBytes} are allowed`
    )
  }
  if (typeof pattern !== 'string' || !PATTERN.test(pattern)) {
    throw new TypeError(
      `not a subject pattern: ${
        describe(pattern)
      }; it must be tokens joined by '.', '*' for one token, '>' for the rest`
    )
  }
}

/** Turns any name into a single token. Different names may give the same token. */
export function tokenOf (name: string): string {
  const token = name.replace(/[^A-Za-z0-9_-]/g, '_')
  return token === '' ? '_' : token
}

function matches (pattern: readonly string[], subject: readonly string[]): boolean {
  for (let i = 0; i < pattern.length; i++) {
    const token = pattern[i]
    if (token === '>') return subject.length > i
    if (i >= subject.length || (token !== '*' && token !== subject[i])) return false
  }
  return pattern.length === subject.length
}

interface PatternEntry<T> {
  readonly tokens: readonly string[]
  readonly values: T[]
}

/**
 * Maps subject patterns to values. Exact subjects are looked up directly. Wildcard patterns are
 * scanned, each once however many values it has, since all consumers of a client subscribe to the
 * same ones. Results are cached until the next change, because subscriptions change far less often
 * than messages arrive.
 */
export class SubjectIndex<T> {
  readonly #exact = new Map<string, T[]>()
  readonly #wild = new Map<string, PatternEntry<T>>()
  readonly #cached = new Map<string, readonly T[]>()
  readonly #maxCached: number

  constructor ({ maxRememberedSubjects }: Pick<Limits, 'maxRememberedSubjects'>) {
    this.#maxCached = maxRememberedSubjects
  }

  add (pattern: string, value: T): void {
    this.#cached.clear()
    const values = this.#valuesOf(pattern)
    if (values !== undefined) values.push(value)
    else if (SUBJECT.test(pattern)) this.#exact.set(pattern, [value])
    else this.#wild.set(pattern, { tokens: pattern.split('.'), values: [value] })
  }

  remove (pattern: string, value: T): void {
    this.#cached.clear()
    const values = this.#valuesOf(pattern)
    if (values === undefined) return
    const at = values.indexOf(value)
    if (at >= 0) values.splice(at, 1)
    if (values.length > 0) return
    this.#exact.delete(pattern)
    this.#wild.delete(pattern)
  }

  #valuesOf (pattern: string): T[] | undefined {
    return this.#exact.get(pattern) ?? this.#wild.get(pattern)?.values
  }

  /** The values whose pattern matches; the array never changes afterwards. */
  match (subject: string): readonly T[] {
    const known = this.#cached.get(subject)
    if (known !== undefined) return known
    const found = [...this.#exact.get(subject) ?? []]
    if (this.#wild.size > 0) {
      const tokens = subject.split('.')
      for (const entry of this.#wild.values()) {
        if (!matches(entry.tokens, tokens)) continue
        for (const value of entry.values) found.push(value)
      }
    }
    if (this.#cached.size >= this.#maxCached) this.#cached.clear()
    this.#cached.set(subject, found)
    return found
  }
}
