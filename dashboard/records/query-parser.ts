/**
 * Parses a query as a user types it: `price < 20 and country = 'FR'`, or one JSON object.
 *
 *   query       conditions, separated by "and" or a comma
 *   condition   field (= == < <= > >= contains) value, or field in (value, value, ...)
 *   value       a string in single or double quotes, a number, true, false, null, or a bare word
 *
 * Anything else is a syntax error. If it were read as part of a value, the query would find no
 * record and hide the mistake.
 */
import { readsBackInDump } from '../../connectors/files/values.js'
import type { Scalar, Where } from '../../engine/query/query.js'
import { RefusedRequest } from '../http.js'

const OPERATORS = new Map(
  Object.entries({ '=': 'eq', '==': 'eq', '<': 'lt', '<=': 'lte', '>': 'gt', '>=': 'gte' })
)
/** A quoted text, signs, punctuation, a word, or a quote that is never closed. */
const TOKEN = /"(?:[^"\\]|\\.)*"|'(?:[^']|'')*'|[<>=!&|]+|[,();]|[^\s<>=!&|,();"'“”‘’]+|\S/gs
const NUMBER = /^[+-]?(?:(?:0|[1-9]\d*)(?:\.\d+)?|\.\d+)(?:e[+-]?\d+)?$/i
/** A text that needs no quotes. It has no wildcards, units or other kinds of quotes. */
const PLAIN_WORD = /^[\p{L}\p{M}\p{N}_.:/@+-]+$/u
const EXAMPLE = "price < 20 and country = 'FR'"

/** @throws RefusedRequest on a syntax error */
export function parseQuery (text: string): Where {
  if (text.trimStart().startsWith('{')) {
    try {
      return JSON.parse(text) as Where
    } catch {
      throw syntaxError('a query that begins with { must be valid JSON')
    }
  }
  const tokens = (text.match(TOKEN) ?? []).reverse()
  const where = new Map<string, Record<string, unknown>>()
  do {
    const field = takeText(tokens, 'a field name')
    const operators = where.get(field) ?? {}
    where.set(field, operators)
    takeCondition(tokens, field, operators)
  } while (accept(tokens, 'and') || accept(tokens, ',') || accept(tokens, '&&'))
  if (accept(tokens, 'or') || accept(tokens, '||')) {
    throw syntaxError('"or" is not supported. For one of several values, write country in (FR, DE)')
  }
  if (tokens.length > 0) {
    const hint = isWord(tokens.at(-1)) ? '. Quote a text that has spaces' : ''
    throw syntaxError(`expected "and" or the end of the query, but found ${tokens.at(-1)}${hint}`)
  }
  return Object.fromEntries(where) as Where
}

/** The remaining tokens in reverse order. */
type Tokens = string[]

function accept (tokens: Tokens, expected: string): boolean {
  return tokens.at(-1)?.toLowerCase() === expected && tokens.pop() !== undefined
}

function takeCondition (tokens: Tokens, field: string, operators: Record<string, unknown>): void {
  if (accept(tokens, 'contains')) {
    operators['contains'] = [...(operators['contains'] ?? []) as Scalar[], takeValue(tokens)]
    return
  }
  const sign = tokens.at(-1)?.toLowerCase() ?? ''
  const operator = sign === 'in' ? sign : OPERATORS.get(sign)
  if (operator === undefined) {
    throw unexpected(tokens, `=, <, <=, >, >=, in or contains after ${field}`)
  }
  if (operator in operators) throw syntaxError(`${field} has two conditions with ${sign}`)
  tokens.pop()
  if (operator === 'in') operators[operator] = takeList(tokens)
  else operators[operator] = operator === 'eq' ? takeValue(tokens) : takeBound(tokens)
}

/** A bare word in a range is more likely a mistyped number than a text. */
function takeBound (tokens: Tokens): Scalar {
  const token = tokens.at(-1)
  const value = takeValue(tokens)
  if (typeof value === 'number' || isQuoted(token)) return value
  throw syntaxError(`${token} is not a number. To compare texts, quote it`)
}

function takeList (tokens: Tokens): Scalar[] {
  if (!accept(tokens, '(')) throw unexpected(tokens, 'a list such as (FR, DE)')
  const values = [takeValue(tokens)]
  while (accept(tokens, ',')) values.push(takeValue(tokens))
  if (!accept(tokens, ')')) throw unexpected(tokens, 'a comma or )')
  return values
}

const isQuoted = (token = ''): boolean => token.length > 1 && /^["']/.test(token)
const isWord = (token = ''): boolean => /^[^<>=!&|,();"'“”‘’]/.test(token)

function takeValue (tokens: Tokens): Scalar {
  if (isQuoted(tokens.at(-1))) return takeText(tokens, 'a value')
  const text = takeText(tokens, 'a value')
  if (!PLAIN_WORD.test(text)) {
    throw syntaxError(`${text} has special characters. To find exactly this text, quote it`)
  }
  // A number that JavaScript would round is stored as a text.
  if (NUMBER.test(text) && readsBackInDump(text)) return Number(text)
  const lower = text.toLowerCase()
  if (!['true', 'false', 'null'].includes(lower)) return text
  if (text !== lower) throw syntaxError(`write ${lower} in lower case, or quote ${text} as a text`)
  return JSON.parse(text) as Scalar
}

/** Takes a quoted string or one word. The word may be a keyword, such as the country code IN. */
function takeText (tokens: Tokens, what: string): string {
  if (isQuoted(tokens.at(-1))) return unquoted(tokens.pop() as string)
  if (!isWord(tokens.at(-1))) throw unexpected(tokens, what)
  return tokens.pop() as string
}

function unquoted (token: string): string {
  if (token.startsWith("'")) return token.slice(1, -1).replaceAll("''", "'")
  try {
    return JSON.parse(token) as string
  } catch {
    throw syntaxError(`${token} has an invalid escape`)
  }
}

function unexpected (tokens: Tokens, expected: string): RefusedRequest {
  const found = tokens.at(-1)
  if (found === '"' || found === "'") return syntaxError(`the quote ${found} is not closed`)
  return syntaxError(
    `expected ${expected}, but ${found === undefined ? 'the query ends' : `found ${found}`}`
  )
}

function syntaxError (reason: string): RefusedRequest {
  return new RefusedRequest(400, `Syntax error: ${reason}. A query looks like this: ${EXAMPLE}`)
}
