/** The options of the CSV and NDJSON readers, and the rows that they give. */
import type { Fields } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import type { TimeOptions } from './time-formats.js'

export const FORMATS = ['csv', 'ndjson'] as const
export const COLUMN_TYPES = ['string', 'number', 'boolean', 'json'] as const
export const EMPTY_CELLS = ['skip', 'null', 'text'] as const
export const TOO_LONG = `the line is longer than the ${limits.maxRowBytes} bytes a row may have`

export type RowFormat = typeof FORMATS[number]
export type ColumnType = typeof COLUMN_TYPES[number]

/**
 * Each option is also a flag of `millpond ingest`. Messages use the flag, such as `--at-zone` for
 * `atZone`.
 */
export interface ReadOptions extends TimeOptions {
  /** The column that holds the key. It is not stored as a field, unless `fields` lists it. */
  readonly key?: string
  /** The column that holds the event time. */
  readonly at?: string
  /** The columns to take as fields. Default: all but the key. */
  readonly fields?: readonly string[]
  /**
   * The type of each column. Other columns of a CSV are inferred if `key` is set, and are strings
   * otherwise.
   */
  readonly types?: Readonly<Record<string, ColumnType>>
  /** Default: by the name of the file. */
  readonly format?: RowFormat
  /** A label that TextDecoder knows, such as 'windows-1252'. Default 'utf-8'. */
  readonly encoding?: string
  /**
   * The delimiter. This and the following options apply only to a CSV. Default: comma, semicolon or
   * tab, whichever is most frequent in the header.
   */
  readonly delimiter?: string
  /** The line of the header, from 1. Default: the first one that is not blank. */
  readonly headerLine?: number
  /** The decimal mark. With it, declared numbers may have thousands separators. */
  readonly decimal?: '.' | ','
  /** Texts that count as an empty cell, such as 'NA'. */
  readonly missing?: readonly string[]
  /** An empty cell leaves its field alone ('skip', the default), or sets it to null or ''. */
  readonly emptyCells?: typeof EMPTY_CELLS[number]
}

export interface GoodRow {
  /** The line on which the row starts, from 1. A header and blank lines count. */
  readonly line: number
  readonly value: Fields
  /** For a CSV: the key cell as it was written, whatever the type of its column. */
  readonly key?: string
  /** For a line of `millpond dump`: its fields, whose numbers were doubles. */
  readonly dumped?: Fields
}

export interface BadRow {
  readonly line: number
  /** Why the row cannot be used, as a phrase that follows 'line 7: '. */
  readonly problem: string
}

export type FileRow = GoodRow | BadRow
