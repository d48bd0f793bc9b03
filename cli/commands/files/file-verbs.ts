import { limits } from '../../../engine/limits.js'
import { keyArgument, wholeNumber, writeConcern } from '../../flags.js'
import { ifForgottenOption, jsonAnywayOption, withCache,
  type Command } from '../../shared-options.js'
import { runDump, type DumpFlags } from './dump.js'
import { runExport, type ExportFlags } from './export.js'
import { runImport, type ImportFlags } from './import.js'
import type { IngestFlags } from './ingest.js'
import { withReadFlags } from './read-flags.js'

export function withFileCommands (program: Command, end: (status: number) => void): void {
  const ingest = program.command('ingest')
    .description('write the rows of a CSV or NDJSON file (plain or gzip) into a cache')
    .argument('<file>', 'the file; - is standard input')
  withReadFlags(withCache(ingest), true)
    .option(
      '--ack <concern>',
      'which replicas must store a row before it counts as written: in-sync, majority, all, a ' +
        'number, durable, durable:2 or buffered (default: in-sync)',
      writeConcern
    )
    .addOption(ifForgottenOption())
    .option('--strict', 'stop at the first row that cannot be used, with exit status 1')
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: IngestFlags) => {
      const { runIngest } = await import('./ingest.js')
      end(await runIngest(file, flags))
    })

  withCache(program.command('dump').description('print all records as NDJSON, sorted by key'))
    .option('--node <id>', "read only this node's replicas")
    .addOption(jsonAnywayOption())
    .action(async (flags: DumpFlags) => end(await runDump(flags)))

  withCache(
    program.command('export').description(
      'export all records with their field kinds, timestamps and deletes'
    )
      .argument('[file]', 'a new file, gzipped if it ends with .gz; - is standard output', '-')
  )
    .option('--after <key>', 'resume an export after this key', keyArgument)
    .option(
      '--cursors [group...]',
      'include the positions of these consumer groups, or of all; put the file name before ' +
        'this flag'
    )
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: ExportFlags) => end(await runExport(file, flags)))

  withCache(
    program.command('import').description(
      'merge an export into a cache of any name and number of shards'
    )
      .argument('<file>', 'the file, plain or gzip; - is standard input')
  )
    .option('--after <key>', 'resume after this key, which must be in the file', keyArgument)
    .option(
      '--stores <n>',
      'replicas that must have stored a record (default: all that are in sync)',
      wholeNumber('--stores', 1, limits.maxReplicas)
    )
    .addOption(ifForgottenOption())
    .addOption(jsonAnywayOption())
    .action(async (file: string, flags: ImportFlags) => end(await runImport(file, flags)))
}
