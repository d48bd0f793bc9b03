/** The commands whose subject is settings, with their flags: node, context and permissions. */
import { limits } from '../../engine/limits.js'
import { usualSettings } from '../../node/config.js'
import { ROLES } from '../../replication/messages/permissions.js'
import { EXIT } from '../failure.js'
import { durability, indexes, positiveNumber, wholeNumber } from '../flags.js'
import { writeText } from '../output.js'
import { cacheOption, lagEveryOption, logLevelOption, memoryOption, metricsHostOption,
  metricsPortOption, typedFlags, withSources, type Command } from '../shared-options.js'
import { observationOf, textOfSettings } from './command-settings.js'
import { withContextVerbs } from './context-verbs.js'
import { dashboardOptionsOf } from './dashboard-settings.js'
import { unusedVariables } from './environment.js'
import { nodeSetUpOf, type NodeSetUp } from './node-settings.js'
import { groups, roles, textOfPermissions, type PermissionFlags } from './permissions.js'
import { Settings } from './sources.js'
import type { ObservationFlags } from '../observation.js'

export interface NodeFlags extends NodeSetUp, ObservationFlags {
  readonly salvage?: boolean
  readonly check?: boolean
  readonly json?: boolean
}

/** @param runNode is handed in, so that a node's modules are loaded only when it runs */
export function withSettingsCommands (
  program: Command,
  end: (status: number) => void,
  runNode: (flags: NodeFlags) => Promise<number>
): void {
  const node = program.command('node').description('run a node until SIGINT or SIGTERM')
  withNodeFlags(node).action(async (given: NodeFlags) => {
    const typed = typedFlags(node)
    const settings = await Settings.of(typed, true)
    const observed = { ...observationOf(settings), page: dashboardOptionsOf(settings) }
    const flags = { ...given, ...observed, ...nodeSetUpOf(settings, typed) }
    if (flags.check !== true) return end(await runNode(flags))
    for (const name of unusedVariables(process.env)) {
      process.stderr.write(`millpond: ${name} is no setting, and is not used\n`)
    }
    await writeText(textOfSettings(flags.effective, flags.json))
    end(EXIT.ok)
  })

  withContextVerbs(program.command('context'))

  program.command('permissions')
    .description(
      'print the least that a user of nats-server needs, as a block of its configuration'
    )
    .requiredOption('--role <roles>', `${ROLES.join(', ')}; several with commas between`, roles)
    .option('--name <id>', 'of its node or client; without one, the user is for all nodes')
    .option('--group <group>', 'a consumer group that a reader may run; repeat it for more', groups)
    .option('--all-groups', 'a reader may run, reset and forget any consumer group')
    .option('--cluster <name>', 'name of the cluster (default: as for other commands)')
    .option('--regions <clusters>', 'the other regions of a node, with commas between')
    .option('--config <file>', 'has the name of the cluster')
    .option('--context <name>', 'has the name of the cluster')
    .option('--json', 'print the permissions as one JSON object')
    .action(async (flags: PermissionFlags, command: Command) => {
      await writeText(textOfPermissions(flags, await Settings.of(typedFlags(command))))
    })
}

function withNodeFlags (node: Command): Command {
  return withSources(node).addOption(cacheOption())
    .option('--check', 'print all settings with their sources, and start nothing')
    .option(
      '--data <dir>',
      'directory for the data and the name of the node, made if missing; give this or --memory'
    )
    .option('--memory', 'keep the data in memory only: it ends with the process')
    .option(
      '--durability <mode>',
      'async: what is durable survives a killed process; sync: also a power cut, at the price of ' +
        `an fsync per commit (default: ${usualSettings.durability})`,
      durability
    )
    .option(
      '--salvage',
      'put back the intact blocks of damaged shards that no other node has, and give up the rest'
    )
    .option(
      '--shards <n>',
      'shards that the cache begins with',
      wholeNumber('--shards', 1, limits.maxShards),
      usualSettings.shards
    )
    .option(
      '--replicas <n>',
      'nodes that hold each record',
      wholeNumber('--replicas', 1, limits.maxReplicas),
      usualSettings.replicas
    )
    .option(
      '--groups <n>',
      'bundles of shards placed together, fixed for life (default: one per shard, at most 64)',
      wholeNumber('--groups', 1, limits.maxGroups)
    )
    .option(
      '--index <fields>',
      'fields that queries may ask for, such as country=equality,price=range (default: none)',
      indexes
    )
    .addOption(memoryOption())
    .option(
      '--weight <n>',
      'its share of the data, beside that of the others (default: 1)',
      positiveNumber('--weight')
    )
    .option(
      '--expect-nodes <n>',
      'nodes that must run a new cache before it begins; 1 for a single node (default: --replicas)',
      wholeNumber('--expect-nodes', 1, limits.maxMembers)
    )
    .option(
      '--repair-peer-rate <bytes>',
      'bytes per second that it fetches from each peer, to join and to repair (default: no limit)',
      wholeNumber('--repair-peer-rate', limits.minAnswerBytes)
    )
    .option(
      '--repair-zone-rate <bytes>',
      'the same from all peers of one other zone together (default: no limit)',
      wholeNumber('--repair-zone-rate', limits.minAnswerBytes)
    )
    .option('--regions <clusters>', 'other clusters that share its caches, with commas between')
    .option('--region-caches <names>', 'the caches that are shared with them (default: all)')
    .option(
      '--scrub-period-ms <ms>',
      'each shard is compared with its other replicas once in so long; 0 for never (default: ' +
        '86400000, a day)',
      wholeNumber('--scrub-period-ms', 0, Number.MAX_SAFE_INTEGER)
    )
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(lagEveryOption())
    .option(
      '--dashboard <what>',
      'the page at / of --metrics-port shows without a token: status (default), or records too; ' +
        'off serves none'
    )
    .option(
      '--dashboard-hosts <names>',
      'names under which the page is opened, with commas between'
    )
    .option('--admin-token-file <file>', 'has the token that lets the page pause, reset and replay')
    .addOption(logLevelOption('info'))
    .option('--json', 'print the line "ready", or the settings of --check, as one JSON object')
}
