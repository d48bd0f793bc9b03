/** A process that opens a store in both ways, and prints how each ended. Argument: its file. */
import { messageOf } from '../../../engine/base/thrown.js'
import { limits } from '../../../engine/limits.js'
import { settingIn } from '../../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'

const [path = ''] = process.argv.slice(2)

for (const open of [() => settingIn(path, 'id'), () => openSqliteStore({ path, limits }).close()]) {
  try {
    await open()
    process.stdout.write('opened\n')
  } catch (error) {
    process.stdout.write(`${messageOf(error)}\n`)
  }
}
