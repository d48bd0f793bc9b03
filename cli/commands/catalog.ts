/**
 * `millpond cache` and `millpond index` create and drop caches and indexes on a running cluster
 * (SPEC R70). Each command waits until every running node is done, and can be run again.
 */
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { IndexDeclaration } from '../../engine/query/query.js'
import type { MillpondClient } from '../../node/client.js'
import { checkCacheConfig, defaultSettings, type CacheConfig } from '../../node/config.js'
import type { CatalogOptions } from '../../pubsub/admin/catalog-changes.js'
import { withClient, type CacheFlags, type ClusterFlags } from '../client.js'
import { indexes, wholeNumber } from '../flags.js'
import { jsonAnywayOption, withCache, withCluster, type Command } from '../options.js'
import { writeNdjson } from '../output.js'
import { printEachOnce } from './admin.js'

interface CreateFlags extends ClusterFlags, Omit<CacheConfig, 'indexes'> {
  readonly index?: IndexDeclaration
}

/** A change that is done within this time prints no reasons for its wait. */
const QUIET_MS = 3000

async function change (
  flags: ClusterFlags,
  result: object,
  ask: (client: MillpondClient, options: CatalogOptions) => Promise<void>
): Promise<void> {
  const print = printEachOnce()
  await withClient(flags, client => {
    const loudFromMs = performance.now() + QUIET_MS
    return ask(client, { onWait: reasons => print(performance.now() < loudFromMs ? [] : reasons) })
  })
  await writeNdjson([result])
}

export function withCacheCommands (parent: Command): void {
  parent.description('create or drop a cache on a running cluster')
  const verb = (name: string, description: string): Command =>
    withCluster(parent.command(name).description(description).argument('<name>', 'of the cache'))
      .addOption(jsonAnywayOption())

  verb('create', 'create a cache on every node, and wait until it is ready')
    .option(
      '--shards <n>',
      'the initial number of shards',
      wholeNumber('--shards', 1, limits.maxShards),
      defaultSettings.shards
    )
    .option(
      '--replicas <n>',
      'how many nodes keep a copy of each record',
      wholeNumber('--replicas', 1, limits.maxReplicas),
      defaultSettings.replicas
    )
    .option(
      '--groups <n>',
      'placement groups; cannot be changed later (default: one per shard, at most 64)',
      wholeNumber('--groups', 1, limits.maxGroups)
    )
    .option('--index <fields>', 'indexed fields, such as country=equality,price=range', indexes)
    .action(async (cache: string, flags: CreateFlags) => {
      const { shards, replicas, groups, index } = flags
      const given = { shards, replicas, groups, indexes: index }
      const config = checkCacheConfig(cache, given, flags.limits ?? limits)
      await change(
        flags,
        { cache, created: true },
        (client, options) => client.createCache(cache, config, options)
      )
    })

  verb('drop', 'delete a cache that was created, with its records and consumer groups')
    .option('--yes', 'required: confirm that the data is deleted for good')
    .action(async (cache: string, flags: ClusterFlags & { readonly yes?: boolean }) => {
      if (flags.yes !== true) {
        throw new ConfigError(
          `this deletes all records of ${JSON.stringify(cache)} for good. Give --yes to do that`
        )
      }
      await change(
        flags,
        { cache, dropped: true },
        (client, options) => client.dropCache(cache, options)
      )
    })
}

export function withIndexCommands (parent: Command): void {
  parent.description('add or drop an index of a running cache')
  const verb = (name: string, description: string): Command =>
    withCache(parent.command(name).description(description)).addOption(jsonAnywayOption())

  verb('add', 'add indexes, and wait until every node has built them')
    .argument('<fields>', 'such as country=equality,price=range', indexes)
    .action((added: IndexDeclaration, flags: CacheFlags) =>
      change(flags, { cache: flags.cache, added }, async (client, options) => {
        for (const [field, kind] of Object.entries(added)) {
          await client.addIndex(flags.cache, field, kind, options)
        }
      })
    )

  verb('drop', 'remove an index that was added')
    .argument('<field>', 'the indexed field')
    .action((field: string, flags: CacheFlags) =>
      change(
        flags,
        { cache: flags.cache, dropped: field },
        (client, options) => client.dropIndex(flags.cache, field, options)
      )
    )
}
