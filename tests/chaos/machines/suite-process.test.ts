/** The programs of the chaos suite, each in its process. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import test, { type ExecutionContext } from 'ava'
import { SuiteProcess } from '../../../verification/chaos/suite-process.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'

async function started (t: ExecutionContext, program: string): Promise<SuiteProcess<string>> {
  const file = join(temporaryFolder(t), 'program.mjs')
  await writeFile(file, program)
  const child = new SuiteProcess<string>(pathToFileURL(file), { name: 'writer' })
  t.teardown(() => child.kill())
  return child
}

test('the last message of a process is heard, and no wait outlasts the process', async t => {
  const child = await started(t, "process.send('x'.repeat(2e6), () => process.exit(3))")
  t.is((await child.next()).length, 2e6)
  await t.throwsAsync(child.next(), { message: 'writer ended with 3' })
  child.tell('too late')
  await child.kill()
  t.deepEqual(await child.ended, { how: 3, wasKilled: false })
})

test('a kill by the suite is told apart from one by the machine', async t => {
  const waiting = await started(t, "process.on('message', () => {})")
  await waiting.kill()
  t.deepEqual(await waiting.ended, { how: 'SIGKILL', wasKilled: true })
  const dying = await started(t, "process.kill(process.pid, 'SIGKILL')")
  t.deepEqual(await dying.ended, { how: 'SIGKILL', wasKilled: false })
})
