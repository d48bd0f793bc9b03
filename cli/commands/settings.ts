/**
 * The commands that deal with settings: `context`, `permissions`, and the flags and `--check` of
 * `node`.
 */
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { defaultSettings, listedNames } from '../../node/config.js'
import { assertDiallable } from '../../replication/nats/nats-transport.js'
import { checkToken, permissionsOf, ROLES,
  type Role } from '../../replication/transport/subjects.js'
import { clientSettingsOf, clusterFlagsOf, dashboardOptionsOf, nodeSetUpOf, observationOf,
  textOfSettings, type NodeSetUp } from '../command-settings.js'
import { EXIT } from '../failure.js'
import { durability, groupArgument, indexes, oneOf, positiveNumber, wholeNumber } from '../flags.js'
import type { ObservationFlags } from '../observation.js'
import { cacheOption, lagEveryOption, logLevelOption, memoryOption, metricsHostOption,
  metricsPortOption, typedFlags, withConnection, withSources, type Command } from '../options.js'
import { table, writeNdjson, writeText } from '../output.js'
import { assertDivisible, MAX_PROCESSES } from '../processes.js'
import { BY_DEFAULT, contextNames, DEFAULT_SETTINGS, overlaid, readContext, removeContext,
  saveContext, selectContext, selectedContext, Settings, settingsIn, settingsOfFlags, shownValue,
  treeOf, unusedVariables, withAbsolutePaths } from '../settings.js'

/* The commands below `millpond context` (SPEC N2). */

interface ContextFlags {
  readonly json?: boolean
  readonly select?: boolean
  readonly force?: boolean
}

function withContextCommands (context: Command): void {
  context.description('save the servers, login and cache of a cluster under a name')
  const verb = (name: string, description: string, isDefault = false): Command =>
    context.command(name, { isDefault }).description(description).option('--json', 'print JSON')
  const thenList =
    (change: (name: string) => void) => async (name: string, flags: ContextFlags) => {
      change(name)
      await listContexts(flags)
    }
  verb('list', 'list the contexts; * marks the selected one', true).action(listContexts)
  withConnection(
    verb('add', 'save the given flags as a context').argument('<name>', 'the name of the context')
      .option('--select', 'also select it').option(
        '--force',
        'replace an existing context of this name'
      )
  ).addOption(cacheOption()).action(addContext)
  verb('select', 'select a context as the default for all commands except millpond node')
    .argument('<name>', 'the name of the context').action(thenList(selectContext))
  verb('unselect', 'clear the selection').action(async (flags: ContextFlags) => {
    selectContext(undefined)
    await listContexts(flags)
  })
  verb('remove', 'remove a context').argument('<name>', 'the name of the context').action(
    thenList(removeContext)
  )
  withSources(verb('show', 'print the settings that a client would use here, with their sources'))
    .addOption(cacheOption()).action(async ({ json }: ContextFlags, command: Command) => {
      const settings = clientSettingsOf(await Settings.of(typedFlags(command)))
      const used = [...Object.keys(clusterFlagsOf(settings).client), 'cache', 'limits']
      const shown = settings.all.filter(({ path: [name = ''] }) => used.includes(name))
      await writeText(textOfSettings(shown, json))
    })
}

async function addContext (name: string, flags: ContextFlags, command: Command): Promise<void> {
  if (flags.force !== true && contextNames().includes(name)) {
    throw new ConfigError(`context ${name} already exists. Give --force to replace it`)
  }
  const given = withAbsolutePaths(settingsOfFlags(typedFlags(command)), '.')
  const settings = new Settings(overlaid(settingsIn(DEFAULT_SETTINGS, BY_DEFAULT), given))
  assertDiallable(clusterFlagsOf(settings).client.nats)
  checkToken('cache name', settings.cache)
  saveContext(name, treeOf(given))
  if (flags.select === true) selectContext(name)
  await listContexts(flags)
}

async function listContexts ({ json }: ContextFlags): Promise<void> {
  const selected = selectedContext()
  const all = await Promise.all(
    contextNames().map(async name => {
      const settings = new Settings(await readContext(name))
      const [cluster, servers, cache] = [['cluster'], ['nats', 'servers'], ['cache']]
        .map(path => settings.at(...path)).map(it => it && shownValue(it) as string)
      return { name, isSelected: name === selected, cluster, servers, cache }
    })
  )
  if (json === true) {
    await writeNdjson(all)
    return
  }
  const rows = all.map((
    { name, isSelected, cluster = '', servers = '', cache = '' }
  ) => [name + (isSelected ? ' *' : ''), cluster, servers, cache])
  await writeText(table(['context', 'cluster', 'servers', 'cache'], rows))
}

/* `millpond permissions`: a block for a user in the configuration of nats-server (SPEC N5). */

interface PermissionFlags {
  readonly role: readonly Role[]
  readonly name?: string
  readonly group?: readonly string[]
  readonly allGroups?: boolean
  readonly regions?: string
  readonly json?: boolean
}

function parseRoles (text: string, earlier: readonly Role[] = []): Role[] {
  return [...earlier, ...text.split(',').map(oneOf('--role', ROLES))]
}

function parseGroups (text: string, earlier: readonly string[] = []): string[] {
  return [...earlier, groupArgument(text)]
}

/**
 * The name is never taken from a file or a context, because the permissions are usually for another
 * user.
 */
function textOfPermissions (
  { role, name, group, allGroups, regions, json }: PermissionFlags,
  settings: Settings
): string {
  if (name === undefined && !role.includes('node')) {
    throw new ConfigError(
      '--name is missing. Give the name that the client connects with, so that no other user ' +
        'can read its replies'
    )
  }
  if ((group !== undefined || allGroups === true) && !role.some(it => it.endsWith('reader'))) {
    throw new ConfigError('--group and --all-groups apply only to the role reader or api-reader')
  }
  const permissions = permissionsOf({
    cluster: checkToken('cluster name', settings.at('cluster')?.value as string),
    name: name === undefined ? '*' : checkToken('--name', name),
    roles: role,
    groups: allGroups === true ? 'all' : group,
    regions: listedNames(regions ?? []).map(region => checkToken('--regions', region))
  })
  if (json === true) return `${JSON.stringify(permissions)}\n`
  const block = (operation: keyof typeof permissions): string => {
    const subjects = permissions[operation].allow.map(subject => `    "${subject}"\n`)
    return `  ${operation}: { allow: [\n${subjects.join('')}  ] }\n`
  }
  return `permissions: {\n${block('publish')}${block('subscribe')}}\n`
}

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
    assertDivisible(flags)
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
    .requiredOption(
      '--role <roles>',
      `${ROLES.join(', ')}; separate several with commas`,
      parseRoles
    )
    .option(
      '--name <id>',
      "the name of the user's node or client; without it, the user is for all nodes"
    )
    .option(
      '--group <group>',
      'a consumer group that a reader may run; repeat it for more',
      parseGroups
    )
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
      '--processes <n>',
      'run this many nodes, to use as many cores; they share --data, --memory-mib and --host, ' +
        "which defaults to this machine's name (default: 1)",
      wholeNumber('--processes', 1, MAX_PROCESSES)
    )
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
      'how many nodes must run a new cache before it is created; 1 for a single node; with ' +
        '--processes it counts machines (default: --replicas)',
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
    .option('--no-api', 'do not serve the JSON API for other languages over NATS')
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
