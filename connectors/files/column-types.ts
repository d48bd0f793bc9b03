/** Gives each column one type, declared or inferred, and reads its cells (SPEC I1). */
import type { Value } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { limits } from '../../engine/limits.js'
import { valueOfJson } from './json-fields.js'
import { parseJson, readsBack } from './numbers.js'
import type { ColumnType, ReadOptions } from './row-types.js'

/** A leading zero or plus marks a code, such as a postcode, unless a number is declared. */
const NUMBER = /^-?(?:0|[1-9]\d*|(?=\.))(?:\.\d+)?(?:e[+-]?\d+)?$/i
const DECLARED_NUMBER = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i
/** 1.200 and 1,200 may have a decimal mark or a thousands separator. */
const AMBIGUOUS = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/
const GROUPED = {
  '.': /^-?[1-9]\d{0,2}(?:[,'\s]\d{3})+(?:\.\d+)?$/,
  ',': /^-?[1-9]\d{0,2}(?:[.'\s]\d{3})+(?:,\d+)?$/
}
const DIGITS = String.raw`[1-9]\d{0,2}(?:[.,'\s]\d{3})+(?:[.,]\d+)?|\d+(?:[.,]\d*)?`
/** 1,234.5, $2.50, (3) and 12 %, but no code such as 01067 or +4420. */
const FORMATTED = new RegExp(
  String.raw`^(?![+-]?\d+$)[-+−(]?(?:\p{Sc}\s?)?(?:${DIGITS})(?:\s?[-)%\p{Sc}])?$`,
  'u'
)
const MISSING = /^(?:#?n\/?a|n\.a\.|null|nil|none|nan|-?inf(?:inity)?|\\N|[-–—?.]+|#[a-z/0]+[!?])$/i
const VERSION = /^\d{1,3}(?:\.\d{1,3}){2,}$/

/** What a cell says about its column. A fraction is 'point' or 'comma', by its decimal mark. */
type Kind = 'integer' | 'point' | 'comma' | 'formatted' | 'missing' | 'version' | 'text'
/** By field, a value that the cache holds. */
export type StoredValues = ReadonlyMap<string, string | number>

/**
 * A column's type follows from the kinds of its cells, whatever their order and number. The sample
 * fixes the type, and a later cell that would have changed it is a conflict.
 */
export class ColumnTypes {
  readonly #types: Map<string, ColumnType>
  /** For each column without a declared type, one example of each kind. */
  readonly #examples = new Map<string, Map<Kind, string>>()

  /** @param hasSemicolons such a file may have decimal commas */
  constructor (
    private readonly options: ReadOptions,
    private readonly hasSemicolons: boolean,
    private readonly warn: (message: string) => void
  ) {
    this.#types = new Map(Object.entries(options.types ?? {}))
  }

  /**
   * Call it with the sample of a column that has no declared type, and then with each of its cells.
   * @returns the reason why the column cannot have a single type, if there is one
   */
  infer (column: string, cells: readonly string[], stored?: string | number): string | undefined {
    const examples = this.#examples.getOrInsertComputed(column, () => new Map())
    const known = examples.size
    if (typeof stored === 'number') this.#types.set(column, 'number')
    if (stored !== undefined && !this.options.missing?.includes(String(stored))) {
      const kind = typeof stored === 'number' ? 'integer' : this.#kindOf(column, stored)
      const isText = typeof stored === 'string' && kind !== 'missing' && kind !== 'version'
      examples.set(isText ? 'text' : kind, `${describe(stored)} (in the cache)`)
    }
    for (const cell of cells) {
      examples.getOrInsertComputed(this.#kindOf(column, cell), () => describe(cell))
    }
    return examples.size > known ? this.#decide(column, examples) : undefined
  }

  /** Undefined if the cell is not of the type of its column. */
  valueOf (column: string, cell: string): Value | undefined {
    const type = this.#types.get(column) ?? 'string'
    if (type === 'string') return cell
    if (type === 'number') return this.#numberOf(cell, !this.#examples.has(column))
    if (type === 'boolean') return /^(?:true|false)$/i.test(cell) ? /^t/i.test(cell) : undefined
    try {
      return valueOfJson(parseJson(cell) as Value, limits.maxValueDepth)
    } catch {
      return undefined
    }
  }

  problemOf (column: string, cell: string): string {
    const type = this.#types.get(column)
    const advice = type === 'number' && FORMATTED.test(cell)
      ? 'give --decimal for decimal commas or thousands separators, or write plain numbers ' +
        'such as -1234.5'
      : `if that stands for no value, give ${missingFlag(describe(cell))}`
    return `column '${column}' has the type ${type}, but holds ${describe(cell)}: ${advice}`
  }

  #numberOf (cell: string, isDeclared: boolean): number | undefined {
    const { decimal } = this.options
    let text = cell
    if (isDeclared && decimal !== undefined && GROUPED[decimal].test(text)) {
      text = text.replace(decimal === ',' ? /[.'\s]/g : /[,'\s]/g, '')
    }
    const isEitherMark = this.hasSemicolons && decimal === undefined
    if (isEitherMark ? AMBIGUOUS.test(text) : decimal === ',' && text.includes('.')) {
      return undefined
    }
    if (isEitherMark || decimal === ',') text = text.replace(',', '.')
    if (!(isDeclared ? DECLARED_NUMBER : NUMBER).test(text)) return undefined
    const number = Number(text) + 0 // no -0
    // A declared number may lose fractional digits, but no integer digits.
    return readsBack(text) || (isDeclared && Math.abs(number) < 2 ** 53) ? number : undefined
  }

  #kindOf (column: string, cell: string): Kind {
    const isNumber = this.#numberOf(cell, false) !== undefined
    // Times may come in several forms, and one that cannot be read costs only its row.
    if (column === this.options.at) return isNumber ? 'integer' : 'text'
    if (isNumber) return cell.includes(',') ? 'comma' : /\.|e-/i.test(cell) ? 'point' : 'integer'
    if (FORMATTED.test(cell)) return 'formatted'
    return MISSING.test(cell) ? 'missing' : VERSION.test(cell) ? 'version' : 'text'
  }

  #decide (column: string, examples: ReadonlyMap<Kind, string>): string | undefined {
    const { integer, point, comma, formatted, missing, version, text } = Object.fromEntries(
      examples
    )
    const [fraction, word] = [point ?? comma, version ?? text]
    const number = fraction ?? integer
    const [holds, asText] = [`column '${column}' holds`, `--types ${column}=string`]
    if (version === undefined) { // in a column with 2.0.1, 1.10 is not a number
      if (formatted && !text) {
        return `${holds} ${formatted}, which is ambiguous or not a plain number. For numbers, ` +
          `give --types ${column}=number, with --decimal . or --decimal , if they have ` +
          `separators, and remove units and brackets. For text, give ${asText}`
      }
      if (point && comma) return `${holds} ${point} and ${comma}: give --decimal, or ${asText}`
      if (fraction && text) {
        return `${holds} the number ${fraction} and the text ${text}: give --missing for a text ` +
          `that stands for no value, --types ${column}=number to reject such rows, or ${asText}`
      }
      if (number && missing && !text) {
        return `${holds} ${number} and ${missing}: give ${missingFlag(missing)}`
      }
    }
    const type = number && !word ? 'number' : 'string'
    if (this.#types.getOrInsert(column, type) !== type) {
      return `${holds} numbers such as ${number}, and now ${word}: give ${asText} and read the ` +
        `earlier rows again, or --types ${column}=number`
    }
    if ((number ?? formatted) && word) {
      const advice = `give ${asText} or ${column}=number`
      this.warn(`column '${column}' is read as text, as it holds ${word}; ${advice}`)
    }
    return undefined
  }
}

/** @param example a cell in double quotes */
function missingFlag (example: string): string {
  const cell = example.slice(1, example.lastIndexOf('"')).replaceAll('\\\\', '\\')
  return `--missing ${/^[\w/.-]+$/.test(cell) ? cell : `'${cell}'`}`
}
