/** The commands whose subject is settings, with their flags: node, context and permissions. */
import { limits } from '../../engine/limits.js'
import { defaultSettings } from '../../node/config.js'
import { ROLES } from '../../replication/messages/permissions.js'
import { EXIT } from '../failure.js'
import { durability, indexes, positiveNumber, wholeNumber } from '../flags.js'
import { writeText } from '../output.js'
import { cacheOption, lagEveryOption, logLevelOption, memoryOption, metricsHostOption,
  metricsPortOption, typedFlags, withSources, type Command } from '../shared-options.js'
import { observationOf, textOfSettings } from './command-settings.js'
import { withContextCommands } from './context-verbs.js'
import { dashboardOptionsOf } from './dashboard-settings.js'
import { unusedVariables } from './environment.js'
import { nodeSetUpOf, type NodeSetUp } from './node-settings.js'
import { parseGroups, parseRoles, textOfPermissions, type PermissionFlags } from './permissions.js'
import { Settings } from './sources.js'
import type { ObservationFlags } from '../observation.js'

export interface NodeFlags extends NodeSetUp, ObservationFlags {
  readonly salvage?: boolean
  readonly check?: boolean
  readonly json?: boolean
}

/** @param runNode is passed in, so that a node's modules are loaded only when it runs */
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
      process.stderr.write(`millpond: ${name} is not a setting, and is ignored\n`)
    }
    await writeText(textOfSettings(flags.effective, flags.json))
    end(EXIT.ok)
  })

  withContextCommands(program.command('context'))

  program.command('permissions')
    .description(
      'print the minimal NATS permissions for a role, as a block of nats-server configuration'
    )
    .requiredOption('--role <roles>', `${ROLES.join(', ')}; separate several with commas`, parseRoles)
    .option(
      '--name <id>',
      "the name of the user's node or client; without it, the user is for all nodes"
    )
    .option('--group <group>', 'a consumer group that a reader may run; repeat it for more', parseGroups)
    .option('--all-groups', 'let a reader run, reset and remove any consumer group')
    .option('--cluster <name>', 'name of the cluster (default: as for other commands)')
    .option('--regions <clusters>', 'the other regions of a node, comma-separated')
    .option('--config <file>', 'take the name of the cluster from this file')
    .option('--context <name>', 'take the name of the cluster from this context')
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
      "directory for the node's data and name, created if missing; give this or --memory"
    )
    .option('--memory', 'keep the data only in memory, so that it is lost when the process ends')
    .option(
      '--durability <mode>',
      'async: stored writes survive a crash of the process; sync: also a power cut, at the ' +
        `cost of one fsync per commit (default: ${defaultSettings.durability})`,
      durability
    )
    .option(
      '--salvage',
      'recover the intact parts of damaged shards that no other node has, and accept the ' +
        'loss of the rest'
    )
    .option(
      '--shards <n>',
      'the initial number of shards of the cache',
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
      'placement groups: bundles of shards that are placed together; cannot be changed later ' +
        '(default: one per shard, at most 64)',
      wholeNumber('--groups', 1, limits.maxGroups)
    )
    .option(
      '--index <fields>',
      'indexed fields for queries, such as country=equality,price=range (default: none)',
      indexes
    )
    .addOption(memoryOption())
    .option(
      '--weight <n>',
      "this node's share of the data, relative to other nodes (default: 1)",
      positiveNumber('--weight')
    )
    .option(
      '--expect-nodes <n>',
      'how many nodes must run a new cache before it is created; 1 for a single node ' +
        '(default: --replicas)',
      wholeNumber('--expect-nodes', 1, limits.maxMembers)
    )
    .option(
      '--repair-peer-rate <bytes>',
      'the most bytes per second to fetch from each other node for joins and repairs ' +
        '(default: no limit)',
      wholeNumber('--repair-peer-rate', limits.minAnswerBytes)
    )
    .option(
      '--repair-zone-rate <bytes>',
      'the same limit for all nodes of one other zone together (default: no limit)',
      wholeNumber('--repair-zone-rate', limits.minAnswerBytes)
    )
    .option('--regions <clusters>', 'other clusters to share caches with, comma-separated')
    .option('--region-caches <names>', 'the caches to share with them (default: all)')
    .option(
      '--scrub-period-ms <ms>',
      'how often each shard is compared with its other replicas; 0 for never (default: ' +
        '86400000, a day)',
      wholeNumber('--scrub-period-ms', 0, Number.MAX_SAFE_INTEGER)
    )
    .addOption(metricsHostOption()).addOption(metricsPortOption()).addOption(lagEveryOption())
    .option(
      '--dashboard <what>',
      'what the dashboard on --metrics-port shows without a token: status (default), records ' +
        '(keys and values too), or off'
    )
    .option(
      '--dashboard-hosts <names>',
      'host names under which the dashboard may be opened, comma-separated'
    )
    .option(
      '--admin-token-file <file>',
      'a file with the token that lets the dashboard pause, reset and replay'
    )
    .addOption(logLevelOption('info'))
    .option('--json', 'print the line "ready", or the settings of --check, as one JSON object')
}
