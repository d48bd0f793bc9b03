/**
 * Parses fields and conditions as a user types them: `price=2.5`, `price<2`, `tags contains new`,
 * or one JSON object.
 *
 * A value is JSON if it parses as JSON, and text otherwise. A number that JavaScript would round
 * stays text, as it does in an ingested file (SPEC I1).
 */
import { fieldsOfJson } from '../../../connectors/files/json-fields.js'
import { parseJson, readsBackInDump } from '../../../connectors/files/numbers.js'
import { messageOf } from '../../../engine/base/thrown.js'
import type { Fields, Value } from '../../../engine/base/values.js'
import { describe } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { parseWhere, type Where } from '../../../engine/query/query.js'

const OPERATOR_OF: Readonly<Record<string, string>> = {
  '=': 'eq',
  '<': 'lt',
  '<=': 'lte',
  '>': 'gt',
  '>=': 'gte'
}

/**
 * If two terms set the same field, the later one wins.
 * @throws ConfigError
 */
export function fieldsOfTerms (terms: readonly string[]): Fields {
  const entries = terms.flatMap((term): Array<[string, Value]> => {
    if (isObjectTerm(term)) return Object.entries(objectOfTerm(term))
    const [, name, text] = /^([^=]+)=(.*)$/s.exec(term) ?? []
    if (name !== undefined && text !== undefined) return [[name, valueOfTerm(text)]]
    throw new ConfigError(
      `field ${describe(term)}: give name=value, such as price=2.5, or a JSON object`
    )
  })
  return fieldsOfJson(Object.fromEntries(entries), limits.maxValueDepth)
}

/** @throws ConfigError */
export function whereOfTerms (terms: readonly string[]): Where {
  const [first = ''] = terms
  const where = terms.length === 1 && isObjectTerm(first) ? objectOfTerm(first) : comparisons(terms)
  try {
    parseWhere(where, limits)
  } catch (error) {
    throw new ConfigError(messageOf(error), error)
  }
  return where as Where
}

function comparisons (terms: readonly string[]): Fields {
  const byField = new Map<string, Fields>()
  for (const term of terms) {
    const [, set, element] = /^([^=<>!{]+?) contains (.+)$/s.exec(term) ?? []
    if (set !== undefined && element !== undefined) {
      const known = byField.get(set) ?? {}
      const contains = [...(known['contains'] ?? []) as Value[], operandOf(term, element)]
      byField.set(set, { ...known, contains })
      continue
    }
    const [, field, sign = '', text = ''] =
      /^([^=<>!{]+)(<=|>=|[<>](?!=)|=)(?!\s*[=<>])(.+)$/s.exec(term) ?? []
    const operator = OPERATOR_OF[sign]
    if (field === undefined || operator === undefined) {
      throw new ConfigError(
        `condition ${describe(term)}: give a field, one of = < <= > >=, and a value, such as ` +
          "'price<2'; or 'tags contains new'; or one JSON object for all conditions"
      )
    }
    const others = byField.get(field) ?? {}
    if (operator in others) {
      throw new ConfigError(
        `condition ${describe(term)}: the field already has a ${sign} condition, and all ` +
          'conditions must hold; for one of several values give ' +
          '\'{"country":{"in":["FR","DE"]}}\''
      )
    }
    byField.set(field, { ...others, [operator]: operandOf(term, text) })
  }
  return Object.fromEntries(byField)
}

/** Patterns which show that an argument continues with another condition or an alternative. */
const CONTINUATIONS = [
  /(?:[\s,;]|&&|\|\|)[^\s,;=<>]*[=<>]/,
  /\s(?:and|or) \S+ (?:contains|in)\b/i,
  /^[-\d.]+\s+(?:and|or)\s/i
]

/**
 * Rejects a value such as `1 and b=2`. Taken as text, it would match nothing and hide the mistake.
 * @throws ConfigError
 */
function operandOf (term: string, text: string): Value {
  const value = valueOfTerm(text)
  if (value !== text || !CONTINUATIONS.some(it => it.test(text))) return value
  throw new ConfigError(
    `condition ${describe(term)}: give each condition as its own argument, such as 'a<1' b=2, ` +
      'and all must hold. If this is one text, put it in double quotes'
  )
}

const isObjectTerm = (term: string): boolean => term.trimStart().startsWith('{')

function objectOfTerm (term: string): Fields {
  try {
    return exactJson(term) as Fields
  } catch (error) {
    throw new ConfigError(
      `${describe(term)} is not valid JSON: ${messageOf(error)}; put it in single quotes`
    )
  }
}

function valueOfTerm (text: string): Value {
  try {
    return exactJson(text)
  } catch {
    return text
  }
}

/** The numbers that `get` prints stay numbers. @throws SyntaxError */
function exactJson (text: string): Value {
  return parseJson(text, readsBackInDump) as Value
}
