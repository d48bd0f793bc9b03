/** Debezium's embedded engine for a test. Maven fetches its libraries on the first run. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, realpathSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import type { ExecutionContext } from 'ava'
import { temporaryFolder } from '../../../storage/stores/temporary-folder.js'
import { checkout } from '../../../support/checkout.js'

const HERE = join(checkout, 'tests/connectors/databases/debezium')
const run = promisify(execFile)

export interface Debezium {
  /** The value of each message, as JSON. It fails with Debezium's log if that does. */
  readonly messages: AsyncIterable<string>
  stop(): Promise<unknown>
}

async function ensure (program: string): Promise<string> {
  const { stdout } = await run(process.execPath, ['scripts/ensure-server.mjs', program])
  return stdout.trim().split('\n').at(-1) ?? ''
}

/** @returns a function that starts it with a new replication slot, and so with a snapshot */
export async function buildDebezium (t: ExecutionContext, url: string) {
  const [javac, mvn, folder] = [await ensure('javac'), await ensure('mvn'), temporaryFolder(t)]
  const libraries = join(folder, 'class-path')
  await run(mvn, ['--batch-mode', '--quiet', '--file', join(HERE, 'pom.xml'),
    'dependency:build-classpath', `-Dmdep.outputFile=${libraries}`])
  const classPath = ['--class-path', [readFileSync(libraries, 'utf8'), folder].join(delimiter)]
  await run(javac, ['--release', '25', '-Xlint:all', '-Werror', '-proc:none', ...classPath, '-d',
    folder, join(HERE, 'PrintChanges.java')])
  const { hostname, port, username, pathname } = new URL(url)
  let slots = 0

  return (more: Record<string, string> = {}): Debezium => {
    // Only what it cannot run without. pgoutput is the plug-in that PostgreSQL comes with.
    const settings = {
      name: 'test',
      'connector.class': 'io.debezium.connector.postgresql.PostgresConnector',
      'offset.storage': 'org.apache.kafka.connect.storage.MemoryOffsetBackingStore',
      'topic.prefix': 'test',
      'database.hostname': hostname,
      'database.port': port,
      'database.user': username,
      'database.dbname': pathname.slice(1),
      'plugin.name': 'pgoutput',
      'slot.name': `slot_${slots++}`,
      ...more
    }
    const child = spawn(join(dirname(realpathSync(javac)), 'java'), ['-XX:TieredStopAtLevel=1',
      '-XX:+UseSerialGC', ...classPath, 'PrintChanges',
      ...Object.entries(settings).map(setting => setting.join('='))])
    const ended = once(child, 'close')
    t.teardown(async () => {
      child.kill('SIGKILL')
      await ended
    })
    let log = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => log = (log + text).slice(-20_000))
    async function* messages (): AsyncGenerator<string> {
      yield* createInterface({ input: child.stdout })
      await ended
      if (child.exitCode !== 0) throw new Error(`Debezium has failed: ${log}`)
    }
    return {
      messages: messages(),
      stop: () => {
        child.stdin.end()
        return ended
      }
    }
  }
}
