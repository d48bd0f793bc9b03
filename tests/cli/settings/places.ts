/** A directory and a server for commands that take their settings from around them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { openNode, type NodeConfig } from '../../../index.js'
import { startMillpond, type Ended } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

export function newPlace (t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-settings-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  /** The words before a command that runs there, with its contexts there too. */
  const within = (
    ...variables: string[]
  ): string[] => ['env', '-u', 'MILLPOND_CONFIG', '-C', folder, `XDG_CONFIG_HOME=${folder}`,
    ...variables]
  return {
    folder,
    within,
    /** @returns its path */
    file (name: string, content: string | object): string {
      const text = typeof content === 'string' ? content : JSON.stringify(content)
      writeFileSync(join(folder, name), text)
      return join(folder, name)
    },
    run: (args: readonly string[], ...variables: string[]): Promise<Ended> =>
      startMillpond(t, args, [], within(...variables)).ended
  }
}

export async function newServer (t: ExecutionContext, config: string) {
  const server = await startNatsServer({ config })
  t.teardown(() => server.kill())
  return server
}

/** A node `a` of the cache `default`, with the record `k`. */
export async function nodeWithRecord (t: ExecutionContext, nats: NonNullable<NodeConfig['nats']>) {
  const problems: string[] = []
  const caches = { default: { shards: 2, replicas: 1 } }
  const timing = { settleMs: 10, joinWaitMs: 10 } // it is alone
  const node = await openNode(
    { cluster: 'millpond', name: 'a', nats, caches, timing },
    {
      onEvent: event => {
        if (event.type === 'connection-problem') problems.push(String(event.error))
      }
    }
  )
  t.teardown(() => node.close())
  await node.whenReady({ timeoutMs: 60_000 })
  await node.cache('default').put('k', { n: 1 })
  return { node, problems }
}
