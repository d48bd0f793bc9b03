/** Follows docs/quick-start.md of an installed package, with its programs and its own command. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { blocksOf } from '../docs/pages.js'
import { startNatsServer } from '../support/nats-server.js'
import { outputOfProgram, startInstalledNode } from './programs.js'

/** The page's address of the server. The test starts one of its own. */
const SERVER = '127.0.0.1:4222'

export async function followQuickStart (t: ExecutionContext, project: string): Promise<void> {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const text = readFileSync(join(project, 'node_modules/millpond/docs/quick-start.md'), 'utf8')
  const page = new Map([['quick-start', text.replaceAll(SERVER, server.url)]])
  const command = join(project, 'node_modules/.bin/millpond')
  const millpond = (...args: string[]): string => outputOfProgram([command, ...args], project)

  writeFileSync(join(project, 'millpond.config.json'), blocksOf(page, 'json')[0]?.code ?? '')
  await Promise.all(
    ['a', 'b', 'c'].map(name =>
      startInstalledNode(t, [command, 'node', '--name', name, '--data', `data-${name}`], project)
    )
  )

  const programs = blocksOf(page, 'ts')
  t.is(programs.length, 3)
  for (const { line, code, output } of programs) {
    writeFileSync(join(project, `${line}.mts`), code)
    t.is(outputOfProgram([process.execPath, `${line}.mts`], project), output ?? '')
  }

  writeFileSync(join(project, 'stock.csv'), 'sku,stock\nlamp,6\nmug,40\n')
  millpond('ingest', 'stock.csv', '--key', 'sku')
  t.regex(millpond('get', 'lamp'), /"price":2\.95,"stock":6/)
  t.regex(millpond('query', 'price<2'), /"mug"/)
}
