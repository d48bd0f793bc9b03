/**
 * A query as a person types it: `price < 20 and country = 'FR'`, or one object of JSON.
 *
 *   query       condition, with "and" or a comma between two
 *   condition   field (= == < <= > >= contains) value, or field in (value, value, ...)
 *   value       a text in single or double quotes, a number, true, false, null, or bare words
 *
 * Anything else is refused. Taken as part of a value, it would find no record and hide the mistake.
 */
import { readsBackInDump } from '../../connectors/files/numbers.js'
import type { Scalar, Where } from '../../engine/query/query.js'
import { RefusedRequest } from '../refusal.js'

const OPERATORS = new Map(
  Object.entries({ '=': 'eq', '==': 'eq', '<': 'lt', '<=': 'lte', '>': 'gt', '>=': 'gte' })
)
const KEYWORDS = new Set(['and', 'or', 'not', 'in', 'contains', 'like', 'between', 'is'])
/** A quoted text, signs, punctuation, a word, or a quote that is never closed. */
const TOKEN = /"(?:[^"\\]|\\.)*"|'(?:[^']|'')*'|[<>=!&|]+|[,();]|[^\s<>=!&|,();"'“”‘’]+|\S/gs
const NUMBER = /^[+-]?(?:(?:0|[1-9]\d*)(?:\.\d+)?|\.\d+)(?:e[+-]?\d+)?$/i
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
  if (tokens.length > 0) throw unexpected(tokens, '"and" or the end of the query')
  return Object.fromEntries(where) as Where
}

/** The tokens that are left, the next one last. */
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
  operators[operator] = operator === 'in' ? takeList(tokens) : takeValue(tokens)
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
  if (/^\S*\d /.test(text)) throw syntaxError(`${text} is not one value. If it is a text, quote it`)
  // A number that JavaScript would round is stored as a text.
  if (NUMBER.test(text) && readsBackInDump(text)) return Number(text)
  return ['true', 'false', 'null'].includes(text) ? JSON.parse(text) as Scalar : text
}

/** A quoted text, or the words up to the next keyword or sign. The first may be any, as in IN. */
function takeText (tokens: Tokens, what: string): string {
  if (isQuoted(tokens.at(-1))) return unquoted(tokens.pop() as string)
  if (!isWord(tokens.at(-1))) throw unexpected(tokens, what)
  const words = [tokens.pop()]
  while (isWord(tokens.at(-1)) && !KEYWORDS.has(tokens.at(-1)?.toLowerCase() ?? '')) {
    words.push(tokens.pop())
  }
  return words.join(' ')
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
