/** The two examples of cursors in a transaction, as real processes that are killed at work. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test, { type ExecutionContext } from 'ava'
import Database from 'better-sqlite3'
import pg from 'pg'
import { fileOf } from '../../verification/chaos/cluster-nodes.js'
import { openNode } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { startNatsServer } from '../support/nats-server.js'
import { startPostgres } from './postgres-server.js'

const RECORDS = 3000
const KILLS = 5
const TIMEOUT_MS = 60_000

interface Target {
  readonly address: string
  readonly numbers: (sql: string) => Promise<number[]>
}

const TARGETS: Record<string, (t: ExecutionContext) => Promise<Target>> = {
  async sqlite (t) {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-example-'))
    const db = new Database(join(folder, 'prices.db'))
    db.pragma('journal_mode = WAL')
    t.teardown(() => {
      db.close()
      rmSync(folder, { recursive: true })
    })
    return {
      address: db.name,
      numbers: async sql => db.prepare<[], number[]>(sql).raw().get() ?? []
    }
  },
  async postgres (t) {
    const address = await startPostgres(t)
    const db = new pg.Client(address)
    await db.connect()
    t.teardown(() => db.end())
    const numbers = async (text: string) =>
      (await db.query({ text, rowMode: 'array' })).rows[0]?.map(Number) ?? []
    return { address, numbers }
  }
}

function startExample (t: ExecutionContext, name: string, args: readonly string[]) {
  const file = fileURLToPath(fileOf(`../../examples/into-${name}.js`))
  const loader = file.endsWith('.ts') ? ['--import=tsx'] : []
  const child = spawn(process.execPath, [...loader, file, ...args], { stdio: 'pipe' })
  let said = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => said += text)
  const ended = once(child, 'close').then(() => said)
  const kill = async () => {
    child.kill('SIGKILL')
    await ended
  }
  t.teardown(kill)
  return { ended, kill }
}

for (const [name, open] of Object.entries(TARGETS)) {
  test.serial(`into ${name}, each change has its effect once under kills (SPEC C22)`, async t => {
    const server = await startNatsServer()
    t.teardown(() => server.stop())
    const node = await openNode({
      cluster: 'pricing',
      nats: { servers: server.url },
      timing: { tombstoneMinAgeMs: 100, collectIntervalMs: 100 },
      caches: { offers: { shards: 16, replicas: 1 } }
    })
    t.teardown(() => node.close())
    const offers = node.cache('offers')
    const { address, numbers } = await open(t)
    const start = () => startExample(t, name, [server.url, address])
    const count = (table: string) =>
      numbers(`SELECT count(*) FROM ${table}`).then(([rows = 0]) => rows, () => 0)
    const until = (holds: () => Promise<boolean>) => waitFor(holds, 'the example', TIMEOUT_MS)
    const price = (base: number) =>
      offers.putMany(Array.from({ length: RECORDS }, (_, i) => [`k${i}`, { price: base + i }]))
    const assertRounds = async (rounds: number) => {
      await until(async () => await count('(SELECT DISTINCT * FROM history) h') >= rounds * RECORDS)
      t.is(await count('history'), rounds * RECORDS)
    }

    await price(0)
    const killedAt: number[] = []
    while (killedAt.length < KILLS) {
      const [before, example] = [await count('history'), start()]
      await until(async () => await count('history') > Math.min(before, RECORDS - 1))
      await example.kill()
      killedAt.push(await count('history'))
    }
    t.true(killedAt.some(rows => rows < RECORDS), `killed at ${killedAt.join()}`)
    const first = start()
    await assertRounds(1)

    // Two at once: the later one takes over, and the earlier one stays fenced.
    await until(async () => (await numbers('SELECT n FROM turn'))[0] === KILLS + 1)
    const second = start()
    await until(async () => (await numbers('SELECT n FROM turn'))[0] === KILLS + 2)
    await price(RECORDS)
    await assertRounds(2)
    await second.kill()
    t.regex(await first.ended, /another process has taken over/)
    await assertRounds(2)

    // Deletes that nobody tells it.
    await until(async () => (await offers.describeGroup(`into-${name}`))?.members?.length === 0)
    await offers.forgetGroup(`into-${name}`)
    await Promise.all(Array.from({ length: RECORDS - 1 }, (_, i) => offers.delete(`k${i + 1}`)))
    await until(async () => node.status().caches['offers']?.liveEntries === 1)
    start()
    await until(async () => await count('prices') <= 1)
    t.deepEqual(await numbers('SELECT count(*), sum(price) FROM prices'), [1, RECORDS])
  })
}
