// Starts the programs of this folder around one nats-server, each as a process of its own.
//
//   prices -> feed -\                                   /-> member -\
//                    +-> three nodes: articles, offers +             +-> pipeline_articles
//   stock  -> feed -/                                   \-> member -/
import { extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { end, says, start } from './processes.js'

const NATS = ['nats-server', '-a', '127.0.0.1', '-p']

/** Starts all but the members. @returns a function that starts one of these */
export async function startCluster (folder: string, address: string) {
  start('nats-server', [...NATS, '-1']) // it picks a free port, and is to come back at the same
  const port = await says('nats-server', /client connections on 127\.0\.0\.1:(\d+)/)
  await end('nats-server', 'SIGKILL')
  start('nats-server', [...NATS, port])
  await says('nats-server', /Server is ready/)

  function run (name: string, program: string, ...args: string[]): void {
    const file = fileURLToPath(new URL(program + extname(import.meta.url), import.meta.url))
    start(name, [process.execPath, ...process.execArgv, file, `127.0.0.1:${port}`, ...args])
  }
  for (const name of ['node-1', 'node-2', 'node-3']) run(name, 'node', name, join(folder, name))
  run('prices', 'feed', 'articles', join(folder, 'prices'))
  run('stock', 'feed', 'articles', join(folder, 'stock'))
  run('offers', 'feed', 'offers', join(folder, 'offers'))
  return (name: string) => run(name, 'member', address)
}
