/**
 * For migration.long.ts: `<data directory> <folder for images> <statement>`.
 *
 * Starts a node. Before each statement of the migration, it copies the data directory as a kill
 * would leave it. It kills itself before the first statement that begins with the given text.
 */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { openNode } from '../../../index.js'
import { systemPorts } from '../../../node/system.js'
import { sqliteDriver } from '../../../storage/stores/sqlite-driver.js'

const [dataDir = '', images = '', fatal = ''] = process.argv.slice(2)
let count = 0

function before (statement: string): void {
  if (statement.startsWith(fatal)) process.kill(process.pid, 'SIGKILL')
  cpSync(dataDir, join(images, String(count++)), { recursive: true })
}

const driver = sqliteDriver()
const connect = driver.connect.bind(driver)
driver.connect = (path, options) => {
  const db = connect(path, options)
  const [exec, pragma, close] = [db.exec.bind(db), db.pragma.bind(db), db.close.bind(db)]
  const transaction = db.transaction.bind(db)
  db.exec = sql => {
    before(sql)
    return exec(sql)
  }
  db.pragma = (...args) => {
    before(args[0])
    return pragma(...args)
  }
  db.close = () => {
    before('close')
    return close()
  }
  db.transaction = work =>
    transaction((...values) => {
      const result = work(...values)
      before('COMMIT')
      return result
    })
  return db
}

// With ports of its own, the node keeps the store on this thread, where the driver is wrapped.
const node = await openNode(
  { cluster: 'released', name: 'a', caches: { offers: { shards: 4, replicas: 1 } }, dataDir },
  { ports: { ...systemPorts } }
)
await node.close()
