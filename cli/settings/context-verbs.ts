/** The commands below `millpond context` (SPEC N2). */
import { ConfigError } from '../../engine/errors.js'
import { checkToken } from '../../replication/messages/subjects.js'
import { assertDiallable } from '../../replication/transport/nats/nats-transport.js'
import { writeNdjson, writeText } from '../output.js'
import { cacheOption, typedFlags, withConnection, withSources,
  type Command } from '../shared-options.js'
import { table } from '../table.js'
import { clusterFlagsOf, clientSettingsOf, textOfSettings } from './command-settings.js'
import { withAbsolutePaths } from './config-file.js'
import { contextNames, readContext, removeContext, saveContext, selectContext,
  selectedContext } from './contexts.js'
import { BY_DEFAULT, overlaid, settingsIn, shownValue, treeOf } from './layers.js'
import { Settings, settingsOfFlags, DEFAULT_SETTINGS } from './sources.js'

interface ContextFlags {
  readonly json?: boolean
  readonly select?: boolean
  readonly force?: boolean
}

export function withContextCommands (context: Command): void {
  context.description('save the servers, login and cache of a cluster under a name')
  const verb = (name: string, description: string, isDefault = false): Command =>
    context.command(name, { isDefault }).description(description).option('--json', 'print JSON')
  const thenList = (change: (name: string) => void) => async (name: string, flags: ContextFlags) => {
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
