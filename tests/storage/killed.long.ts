/**
 * A real node on a real file is killed again and again, and each incarnation checks the one before.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import test, { type ExecutionContext } from 'ava'
import { SimRandom } from '../../verification/sim/random.js'
import { describeSeed, pickSeed } from '../support/ports.js'
import { scriptOf } from '../support/script.js'
import { temporaryFolder } from './stores/temporary-folder.js'

const CHILD = scriptOf('tests/storage/write-until-killed.js')
const KILLS_PER_TEST = 10
/** A run takes two or three seconds. After a change of the store, run it with 100. */
const KILLS = Number(process.env['MILLPOND_KILLS'] ?? KILLS_PER_TEST)

for (let from = 1; from <= KILLS; from += KILLS_PER_TEST) {
  test.serial(`kills from number ${from} on lose no durable write (SPEC S1, S9)`, t =>
    killOften(t, 'resident'))
  test.serial(`nor do those from ${from} on while shards spill (SPEC S15, S19)`, t =>
    killOften(t, 'spilling'))
}

async function killOften (t: ExecutionContext, mode: string): Promise<void> {
  t.timeout(240_000)
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const folder = temporaryFolder(t)
  let printed = 0
  for (let incarnation = 0; incarnation <= KILLS_PER_TEST; incarnation++) {
    const child = spawn(process.execPath, [...CHILD, folder, String(printed), mode], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    t.teardown(() => child.kill('SIGKILL'))
    const exited = once(child, 'exit')
    const last = printed + random.int(1, 25)
    for await (const line of createInterface({ input: child.stdout })) {
      printed = Number(line)
      if (printed === last) setTimeout(() => child.kill('SIGKILL'), random.int(0, 10))
    }
    t.deepEqual(await exited, [null, 'SIGKILL'], `incarnation ${incarnation}`)
  }
}
