/** Gives each column one type, declared or inferred, and reads its cells (SPEC I1). */
import type { Value } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { valueOfJson } from './json-fields.js'
import { parseJson, readsBack } from './numbers.js'
import type { ColumnType, ReadOptions } from './row-types.js'

/** A leading zero or plus marks a code, such as a postcode, unless a number is declared. */
const NUMBER = /^-?(?:0|[1-9]\d*|(?=\.))(?:\.\d+)?(?:e[+-]?\d+)?$/i
const DECLARED_NUMBER = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i
/** 1.200 and 1,200 may have a decimal mark or a thousands separator. */
const AMBIGUOUS = /^-?[1-9]\d{0,2}[.,]\d{3}$/
const GROUPED = {
  '.': /^-?[1-9]\d{0,2}(?:[,'\s]\d{3})+(?:\.\d+)?$/,
  ',': /^-?[1-9]\d{0,2}(?:[.'\s]\d{3})+(?:,\d+)?$/
}
/** 01067, +4420, 2.0.1 and long ids; C536379 and SW1A 1AA. */
const [DIGIT_CODE, LETTER_CODE] = [/^\+?\d+(?:\.\d+)*$/, /^(?=.*\d)\w[\w /-]*\w$/]
/** 1,234.5, $2.50, (3), 12 % and 2.5 kg. */
const FORMATTED =
  /^(?!\d+$)[^\p{L}\p{N}]{0,3}\p{N}[\p{N}.,'\s]{0,30}(?:[^\p{L}\p{N}]| \p{L}{1,3})?$/u
const DECIMAL_ADVICE = '--decimal for decimal commas or thousands separators'

export class ColumnTypes {
  readonly #types: Map<string, ColumnType>
  readonly #decimal: '.' | ',' | undefined
  readonly #isDecimalUnknown: boolean

  /**
   * @param samples by column, its first cells that are not empty
   * @param hasSemicolons such a file may have decimal commas. @throws ConfigError
   */
  constructor (
    samples: ReadonlyMap<string, readonly string[]>,
    private readonly options: ReadOptions,
    hasSemicolons: boolean,
    private readonly warn: (message: string) => void
  ) {
    const clear = (hasSemicolons ? [...samples.values()].flat() : [])
      .filter(cell => /^-?\d+[.,]\d+(?:e[+-]?\d+)?$/i.test(cell) && !AMBIGUOUS.test(cell))
    const found = ([',', '.'] as const).find(mark => clear.some(cell => cell.includes(mark)))
    this.#decimal = options.decimal ?? found
    this.#isDecimalUnknown = hasSemicolons && this.#decimal === undefined
    this.#types = new Map(Object.entries(options.types ?? {}))
    for (const [column, cells] of samples) {
      if (cells.length > 0 && !this.#types.has(column)) this.#infer(column, cells)
    }
  }

  /** Undefined if the cell is not of the type of its column. */
  valueOf (column: string, cell: string): Value | undefined {
    const type = this.#types.get(column) ?? this.#infer(column, [cell])
    if (type === 'string') return cell
    if (type === 'number') return this.#numberOf(cell, this.options.types?.[column] === type)
    if (type === 'boolean') return /^(?:true|false)$/i.test(cell) ? /^t/i.test(cell) : undefined
    try {
      return valueOfJson(parseJson(cell) as Value, limits.maxValueDepth)
    } catch {
      return undefined
    }
  }

  problemOf (column: string, cell: string): string {
    const type = this.#types.get(column)
    return `column '${column}' has the type ${type}, but holds ${describe(cell)}: give --types ` +
      `${column}=string${type === 'number' ? `, ${DECIMAL_ADVICE}` : ''}, or ` +
      '--missing for a text that stands for no value'
  }

  #numberOf (cell: string, isDeclared = false): number | undefined {
    const mark = this.#decimal
    let text = cell
    if (mark !== undefined && GROUPED[mark].test(text)) {
      text = text.replace(mark === ',' ? /[.'\s]/g : /[,'\s]/g, '')
    }
    if (mark === ',') text = text.includes('.') ? '' : text.replace(',', '.')
    if (this.#isDecimalUnknown && AMBIGUOUS.test(text)) return undefined
    if (!(isDeclared ? DECLARED_NUMBER : NUMBER).test(text)) return undefined
    const number = Number(text) + 0 // no -0
    // A declared number may lose digits of its fraction, but no whole ones.
    return readsBack(text) || (isDeclared && Math.abs(number) < 2 ** 53) ? number : undefined
  }

  #infer (column: string, cells: readonly string[]): ColumnType {
    const type = this.options.key !== undefined && this.#holdsNumbers(column, cells)
      ? 'number'
      : 'string'
    this.#types.set(column, type)
    return type
  }

  #holdsNumbers (column: string, cells: readonly string[]): boolean {
    const advice = `give --types ${column}=number or ${column}=string`
    const [numbers, others] = [[] as Array<[number, string]>, [] as string[]]
    for (const cell of cells) {
      const number = this.#numberOf(cell)
      if (number === undefined) others.push(cell)
      else numbers.push([number, cell])
    }
    if (column === this.options.at) return others.length === 0 // times may come in several forms
    const fractions = numbers.filter(([number]) => !Number.isInteger(number))
    const code = others.find(cell =>
      DIGIT_CODE.test(cell) || (fractions.length === 0 && LETTER_CODE.test(cell))
    )
    // A few cells such as n/a cost their rows. They must not turn all prices into text.
    if (code === undefined && numbers.length >= others.length) {
      const spellings = new Set(fractions.map(([, cell]) => cell))
      const twin = [...spellings].find(cell => /[.,]\d+$/.test(cell) && spellings.has(`${cell}0`))
      if (twin === undefined) return true
      throw new ConfigError(
        `column '${column}' holds ${twin} and ${twin}0, which are the same number but may be ` +
          `two different version strings: ${advice}`
      )
    }
    const cause = numbers.length > 0 ? code ?? others[0] : others.find(it => FORMATTED.test(it))
    if (cause !== undefined) {
      const decimal = /\d[.,\s]\d/.test(cause) ? `, or ${DECIMAL_ADVICE}` : ''
      this.warn(
        `column '${column}' is read as text, as it holds ${describe(cause)}; ${advice}${decimal}`
      )
    }
    return false
  }
}
