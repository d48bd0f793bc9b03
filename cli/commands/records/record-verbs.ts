import { eventTime, keyArgument, milliseconds, names, oneOf, wholeNumber,
  writeConcern } from '../../flags.js'
import { ifForgottenOption, jsonAnywayOption, withCache,
  type Command } from '../../shared-options.js'
import { runGet, type GetFlags } from './get.js'
import { runQuery, type QueryFlags } from './query.js'
import { runWatch, type WatchFlags } from './watch.js'
import { runDelete, runPut, type DeleteFlags, type PutFlags } from './write.js'

export function withRecordCommands (program: Command, end: (status: number) => void): void {
  const verb = (name: string, description: string): Command =>
    withCache(program.command(name).description(description)).addOption(jsonAnywayOption())
  const writing = (name: string, description: string): Command =>
    verb(name, description).argument('<key>', 'the key of the record', keyArgument)
      .option(
        '--at <time>',
        'the event time, such as 2027-01-04T09:00Z or a Unix time; the later event wins ' +
          '(default: now)',
        eventTime('--at')
      )
      .option(
        '--ack <concern>',
        'which replicas must store the write before the command ends: in-sync, majority, all, a ' +
          'number, durable, durable:2 or buffered (default: in-sync)',
        writeConcern
      )
      .addOption(ifForgottenOption())

  verb(
    'get',
    'print a record as JSON; exit status 1 if it does not exist, 2 if no node could answer'
  )
    .argument('<key>', 'the key of the record', keyArgument)
    .option('--versions', 'print each field with its kind, version, time and expiry')
    .action(async (key: string, flags: GetFlags) => end(await runGet(key, flags)))

  writing('put', 'set fields of a record, and leave its other fields unchanged')
    .argument(
      '<fields...>',
      'name=value, where the value is JSON or else text; or a JSON object; - reads one from ' +
        'standard input'
    )
    .option('--replace', 'remove the other fields')
    .option(
      '--ttl <ms>',
      'time to live of the fields, counted from their event time (default: no expiry)',
      milliseconds('--ttl', 1)
    )
    .action(async (key: string, terms: string[], flags: PutFlags) =>
      end(await runPut(key, terms, flags))
    )

  writing('delete', 'remove a record, or some of its fields')
    .option('--fields <a,b,c>', 'only these fields (default: the record)', names)
    .action(async (key: string, flags: DeleteFlags) => end(await runDelete(key, flags)))

  verb('query', 'print the records that meet conditions on indexed fields, as NDJSON')
    .argument(
      '<conditions...>',
      "such as country=France 'price<2' 'tags contains new', or one JSON object"
    )
    .option('--limit <n>', 'the most records to print (default: all)', wholeNumber('--limit', 1))
    .action(async (terms: string[], flags: QueryFlags) => end(await runQuery(terms, flags)))

  verb('watch', 'print changes as NDJSON, without a consumer group')
    .argument('[key]', 'only this record (default: all)', keyArgument)
    .option('--prefix <text>', 'only keys with this prefix')
    .option(
      '--from <where>',
      'latest: changes from now on; earliest: all existing records first',
      oneOf('--from', ['earliest', 'latest']),
      'latest'
    )
    .option(
      '--count <n>',
      'exit after this many changes (default: never)',
      wholeNumber('--count', 1)
    )
    .action(async (key: string | undefined, flags: WatchFlags) => end(await runWatch(key, flags)))
}
