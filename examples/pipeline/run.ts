// `npm run pipeline`: starts all processes, kills each in turn while files keep coming, and checks
// the table. Argument: a URL of PostgreSQL or a file of SQLite. Default: a temporary file.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from './cluster.js'
import { openDatabase } from './database.js'
import { end, says, start } from './processes.js'
import { LASTING, Suppliers } from './suppliers.js'
import { countRows, createTable, differences } from './table.js'

const folder = mkdtempSync(join(tmpdir(), 'millpond-pipeline-'))
process.on('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
const [address = join(folder, 'shop.db')] = process.argv.slice(2)
const [db, suppliers] = [await openDatabase(address, 'pipeline-run'), new Suppliers(folder)]

async function until (holds: () => boolean | Promise<boolean>): Promise<void> {
  for (let tries = 0; tries < 300 && !await holds(); tries++) await sleep(200)
}

/** Ends it when the worker has begun a file or a transaction. Waits until that works again. */
async function restart (name: string, worker = name, signal: NodeJS.Signals = 'SIGKILL') {
  await says(worker, /^(?:reading|storing)/)
  const command = await end(name, signal)
  const [rows, articles] = [await countRows(db), suppliers.latest.prices.size]
  console.log(`${signal} to ${name.padEnd(11)} with ${rows} of ${articles} articles in the table`)
  start(name, command)
  await says(name, /^(?:reading|storing|open)|Server is ready/)
}

console.log('Starting nats-server, three nodes, the feeds and two members.')
await createTable(db)
const startMember = await startCluster(folder, address)
await until(() => suppliers.waiting === 0)
await end('offers', 'SIGKILL') // they are loaded once, before anything is joined with them
const deliveries = setInterval(() => suppliers.waiting < 10 && suppliers.deliver(), 200)
startMember('member-1')
await until(async () => await countRows(db) > 0)
startMember('member-2')

for (const name of ['member-1', 'prices', 'member-2', 'stock']) await restart(name)
for (const name of ['node-1', 'node-2', 'node-3', 'nats-server']) await restart(name, 'prices')
await restart('member-1', 'member-1', 'SIGTERM') // it hands its shards over, and gets some back

clearInterval(deliveries)
await until(async () => suppliers.waiting === 0 && (await differences(db, suppliers)).length === 0)
await Promise.all([end('member-1', 'SIGTERM'), end('member-2', 'SIGTERM')])
const wrong = await differences(db, suppliers)
console.log(`${suppliers.events} events have become ${await countRows(db)} rows.`)
if (wrong.length > 0) console.log([`${wrong.length} are WRONG:`, ...wrong.slice(0, 5)].join('\n'))
else {
  console.log('Exactly right: each has its latest price, its latest stock and its offer.')
  console.log(`Effectively once: each of the ${LASTING} that never changed was written once.`)
}
process.exit(wrong.length > 0 ? 1 : 0)
