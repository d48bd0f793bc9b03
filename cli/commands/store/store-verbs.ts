import { describe } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import type { Command } from '../../shared-options.js'
import type { StoreFlags, StoreVerb } from './store.js'

export function withStoreCommands (store: Command, end: (status: number) => void): void {
  const verb = (name: StoreVerb, description: string): Command =>
    store.command(name).description(description)
      .argument('<dir>', 'the data directory of a node')
      .option('--cache <name>', 'only this cache (default: all)')
      .option('--json', 'print the report as one JSON object')
      .action(async (dir: string, flags: StoreFlags) => {
        const { runStore } = await import('./store.js')
        end(await runStore(name, dir, flags))
      })
  verb(
    'inspect',
    'print what takes the space in each store, and the shards with the most uncompacted ' +
      'writes'
  )
  verb(
    'verify',
    'check pages, checksums and logs without changing anything; exit status 1 on damage'
  )
  verb('compact', 'return unused space to the file system; stop the node first')
  verb('backup', 'make a consistent copy that a node can start from; the node may keep running')
    .requiredOption('--to <target>', 'a directory that does not exist yet')
  // Without this, commander answers a missing command with its whole help.
  store.description('inspect, verify, compact or back up the files of a node')
    .allowExcessArguments().action(() => {
      throw new ConfigError(
        `store ${describe(store.args[0] ?? '')}: give inspect, verify, compact or backup; see ` +
          'millpond store --help'
      )
    })
}
