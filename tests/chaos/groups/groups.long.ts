/** The consumers of the chaos suite are killed all the time: that must hide no crash of one. */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import test from 'ava'
import { Cluster } from '../../../verification/chaos/cluster.js'
import { PacedGroups } from '../../../verification/chaos/load-generator.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { waitFor } from '../../../verification/testing/support.js'

test('a consumer that crashes is a mistake, although the next one reads everything', async t => {
  const cluster = await Cluster.start(t, { nodes: ['a'], replicas: 1, shards: 8, groups: 2 })
  const [crash, second] = [join(cluster.folder, 'crash.mjs'), join(cluster.folder, 'second')]
  await writeFile(
    crash,
    `import { writeFileSync } from 'node:fs'
    if (process.argv[2]?.includes('paced0-1')) process.exit(1)
    if (process.argv[2]?.includes('paced0-2')) writeFileSync(${JSON.stringify(second)}, '')`
  )
  process.execArgv.push(`--import=${pathToFileURL(crash).href}`)
  const groups = new PacedGroups(t, {
    ...cluster.childConfig(),
    rates: [100],
    random: new SimRandom(1),
    isPartitioned: () => false
  })
  await waitFor(() => existsSync(second), 'the second consumer', 120_000)
  const problems = await groups.verdict(cluster.cache)
  t.deepEqual(problems.filter(({ what }) => what.includes('ended')), [
    { check: 'always', what: 'consumer paced0-1 ended by itself with 1' }
  ])
})
