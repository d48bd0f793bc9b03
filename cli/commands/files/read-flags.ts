/** The flags that say how a file is read. Each has the name of an option of FileSource. */
import { COLUMN_TYPES, EMPTY_CELLS, FORMATS } from '../../../connectors/files/row-types.js'
import { describe } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import { list, names, oneOf, wholeNumber } from '../../flags.js'
import { Option, type Command } from '../../shared-options.js'

export function withReadFlags (command: Command, needsKey: boolean): Command {
  const key = new Option('--key <field>', 'the column that holds the key')
  return command.addOption(key.makeOptionMandatory(needsKey))
    .option(
      '--at <field>',
      'the column that holds the event time (ISO 8601, or Unix time in s, ms, µs or ns); of ' +
        'two writes, the later event wins'
    )
    .option(
      '--at-format <format>',
      "the format of event times: a pattern such as 'd/M/yyyy H:mm', or excel, unix or " +
        'unix-ms'
    )
    .option(
      '--at-zone <zone>',
      'the time zone of times that have none, such as Europe/Berlin (default: UTC)'
    )
    .option(
      '--fields <a,b,c>',
      'the columns to take as fields (default: all but the key)',
      names
    )
    .option('--types <a=type,b=type>', `the types of columns: ${COLUMN_TYPES.join(', ')}`, columnTypes)
    .option(
      '--format <format>',
      'csv or ndjson (default: from the name of the file)',
      oneOf('--format', FORMATS)
    )
    .option(
      '--encoding <name>',
      'the text encoding, such as windows-1252 or utf-16le (default: utf-8)'
    )
    .option(
      '--delimiter <text>',
      'the delimiter of a CSV (default: comma, semicolon or tab, detected from the header)',
      text => text === 'tab' || text === '\\t' ? '\t' : text
    )
    .option(
      '--header-line <n>',
      'the line of the CSV header, if a title precedes it',
      wholeNumber('--header-line', 1)
    )
    .option(
      '--decimal <mark>',
      'the decimal mark of a CSV: . or , (declared numbers may then have thousands separators)',
      oneOf('--decimal', ['.', ','])
    )
    .option(
      '--missing <a,b>',
      'values that count as an empty cell, such as NA',
      missingValues
    )
    .option(
      '--empty-cells <what>',
      'what an empty cell does: skip leaves the field unchanged, null and text set it to ' +
        "null or '' (default: skip)",
      oneOf('--empty-cells', EMPTY_CELLS)
    )
}

/** The flag may be repeated, because each error message suggests it for a single value. */
function missingValues (text: string, earlier: readonly string[] = []): string[] {
  return [...earlier, ...list('--missing', 'NA,n/a')(text)]
}

/** The flag may be repeated, because each error message suggests it for a single column. */
function columnTypes (text: string, earlier: object = {}): object {
  const entries = list('--types', 'zip=string,price=number')(text).map(item => {
    const [, column, type = ''] = /^(.+)=(\w+)$/.exec(item) ?? []
    if (column !== undefined) return [column, oneOf('--types', COLUMN_TYPES)(type)] as const
    throw new ConfigError(`--types ${describe(item)}: give column=type, such as zip=string`)
  })
  return { ...earlier, ...Object.fromEntries(entries) }
}
