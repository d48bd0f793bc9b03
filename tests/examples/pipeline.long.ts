/** examples/pipeline as `npm run pipeline` runs it: real processes, each killed in turn. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openDatabase } from '../../examples/pipeline/database.js'
import { LASTING } from '../../examples/pipeline/suppliers.js'
import { waitFor } from '../../verification/testing/support.js'
import { natsServerPath } from '../support/nats-server.js'
import { scriptOf } from '../support/script.js'
import { startPostgres } from './postgres-server.js'

const TIMEOUT_MS = 240_000
const KILLED = ['member-1', 'member-2', 'nats-server', 'node-1', 'node-2', 'node-3', 'prices',
  'stock']

function temporaryFolder (t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-example-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  return folder
}

/** Those that have this folder as their TMPDIR, whoever their parent is by now. */
function processesOf (folder: string): string[] {
  return readdirSync('/proc').filter(pid => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`TMPDIR=${folder}\0`)
    } catch {
      return false // it is no process, has ended, or is of another user
    }
  })
}

function startExample (t: ExecutionContext, ...args: string[]) {
  t.timeout(TIMEOUT_MS)
  const TMPDIR = temporaryFolder(t)
  const PATH = [process.env['PATH'], dirname(natsServerPath())].join(delimiter)
  const child = spawn(process.execPath, [...scriptOf('examples/pipeline/run.js'), ...args], {
    env: { ...process.env, PATH, TMPDIR }
  })
  let said = ''
  for (const output of [child.stdout, child.stderr]) {
    output.setEncoding('utf8').on('data', (text: string) => said += text)
  }
  const closed = once(child, 'close')
  const stop = (): boolean => child.kill('SIGTERM')
  process.once('exit', stop)
  t.teardown(() => stop() && closed)
  return {
    child,
    processes: () => processesOf(TMPDIR),
    says: (text: string) =>
      waitFor(() => said.includes(text) || child.exitCode !== null, text, TIMEOUT_MS),
    /** Asserts its status, and that it has left nothing behind. @returns its output */
    async ends (status: number): Promise<string> {
      await closed
      t.is(child.exitCode, status, said)
      await waitFor(() => processesOf(TMPDIR).length === 0, 'the end of its processes', 30_000)
      t.deepEqual(readdirSync(TMPDIR).filter(name => name.startsWith('millpond-')), [])
      return said
    }
  }
}

async function assertRight (t: ExecutionContext, said: string, address: string): Promise<void> {
  t.log(said)
  t.regex(said, /^Exactly right/m)
  const kills = [...said.matchAll(/^SIGKILL to (\S+) +with (\d+) of (\d+)/gm)]
    .map(([, name = '', rows, articles]) => ({ name, rows: Number(rows), of: Number(articles) }))
  t.deepEqual(kills.map(({ name }) => name).sort(), KILLED)
  // A member can finish its transaction before the signal arrives, and that may be all there is.
  t.deepEqual(kills.filter(({ name, rows, of }) => rows >= of && !name.startsWith('member')), [])
  const first = kills[0]?.rows ?? 0
  t.true(first > 0 && first < LASTING, 'a member is killed amid the articles that never change')

  // C4 allows a repeat of these only behind a reset, which empties their shard. So a second write
  // would be one of the sink.
  const db = await openDatabase(address, 'test')
  const writes = await db.query(`SELECT writes, CAST(count(*) AS int) AS articles
    FROM pipeline_articles WHERE id LIKE 'lasting-%' GROUP BY writes`)
  await db.close()
  t.deepEqual(writes, [{ writes: 1, articles: LASTING }])
}

test.serial('the pipeline into SQLite ends right under kills (SPEC P1, P2, P7, C4)', async t => {
  const file = join(temporaryFolder(t), 'shop.db')
  await assertRight(t, await startExample(t, file).ends(0), file)
})

test.serial('so does that into PostgreSQL, whose connections are cut too (SPEC P7)', async t => {
  const address = await startPostgres(t)
  const db = await openDatabase(address, 'test')
  t.teardown(() => db.close())
  const example = startExample(t, address)
  await example.says('SIGKILL to stock')
  const cut = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE application_name = 'pipeline-member' AND backend_xid IS NOT NULL`
  await waitFor(async () => (await db.query(cut)).length > 0, 'a transaction', TIMEOUT_MS)
  const said = await example.ends(0)
  t.notRegex(said, /^member-\d has failed: .*(?:connection|ECONNRESET|EPIPE)/im)
  await assertRight(t, said, address)
})

test.serial('after Ctrl-C the pipeline leaves no process and no file behind', async t => {
  const example = startExample(t)
  await example.says('SIGKILL to member-1')
  t.true(example.processes().length >= 8)
  example.child.kill('SIGINT')
  await example.ends(130)
})
