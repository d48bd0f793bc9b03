import { ConfigError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { withClient, type ClusterFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { nodeArgument, positiveNumber, wholeNumber } from '../../flags.js'
import { writeNdjson } from '../../output.js'
import { jsonAnywayOption, typedFlags, withCache, withCluster,
  type Command } from '../../shared-options.js'
import { placeAt, runDrain, type DrainFlags } from './drain.js'
import { runPurge, type PurgeFlags } from './purge.js'
import { runReplicas, type ReplicasFlags } from './replicas.js'
import { runResharding, type ShardsFlags } from './change-shards.js'

interface PlaceFlags extends ClusterFlags {
  readonly toWeight?: number
  readonly toZone?: string
  readonly toHost?: string
}

export function withAdminCommands (program: Command, end: (status: number) => void): void {
  const verb = (name: string, description: string): Command =>
    withCluster(
      program.command(name).description(description).argument(
        '<node>',
        'the name of the node',
        nodeArgument
      )
    ).addOption(jsonAnywayOption())

  verb('place', 'print the weight, zone and host of a node, or change them')
    .option(
      '--to-weight <n>',
      'its share of the data relative to other nodes, 0.001 to 1000; a change moves data',
      positiveNumber('--to-weight', 1 / limits.maxWeight, limits.maxWeight)
    )
    .option('--to-zone <zone>', "its new zone; '' for none")
    .option('--to-host <host>', "its new host; '' for none")
    .action(async (node: string, flags: PlaceFlags, command: Command) => {
      // Otherwise these flags would be accepted and succeed without changing the node.
      const own = ['zone', 'host'].find(name => name in typedFlags(command))
      if (own !== undefined) {
        throw new ConfigError(
          `--${own} applies to this command's own process. To change the node, give ` +
            `--to-${own}`
        )
      }
      end(await runPlace(node, flags))
    })

  verb('drain', 'move all data off a running node, and wait until it has none')
    .option('--undo', 'let the node take its share of the data again, without waiting')
    .action(async (node: string, flags: DrainFlags) => end(await runDrain(node, flags)))

  withCache(
    program.command('replicas')
      .description('change the number of replicas of a running cache, and wait until it has them')
      .argument(
        '<n>',
        `the new number of replicas, 1 to ${limits.maxReplicas}`,
        wholeNumber('replicas', 1, limits.maxReplicas)
      )
  ).addOption(jsonAnywayOption())
    .action(async (count: number, flags: ReplicasFlags) => end(await runReplicas(count, flags)))

  withCache(
    program.command('purge')
      .description('remove deleted keys and values from the files of all nodes, and wait for that')
  ).option('--force', 'reset consumer groups that have not read the deletes, instead of waiting')
    .addOption(jsonAnywayOption())
    .action(async (flags: PurgeFlags) => end(await runPurge(flags)))

  const changes = [
    ['split', 'double the shards of a running cache', 2],
    ['merge', 'halve the shards of a running cache that was split', 1]
  ] as const
  for (const [how, what, least] of changes) {
    withCluster(
      program.command(how).description(`${what}, and wait until that is done`)
        .argument('<cache>', 'the name of the cache')
    ).option(
      '--to <n>',
      'required: the new number of shards, so that repeating the command changes nothing',
      wholeNumber('--to', least, limits.maxShards)
    ).addOption(jsonAnywayOption()).action(async (cache: string, flags: ShardsFlags) =>
      end(await runResharding(how, cache, flags))
    )
  }
}

async function runPlace (node: string, flags: PlaceFlags): Promise<number> {
  const orNone = (name?: string) => name === '' ? null : name
  const change = { weight: flags.toWeight, zone: orNone(flags.toZone), host: orNone(flags.toHost) }
  await writeNdjson([await withClient(flags, client => placeAt(client, node, change))])
  return EXIT.ok
}
