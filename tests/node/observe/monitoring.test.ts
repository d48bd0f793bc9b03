/** The board, the alert rules and their page, held against the scrape of a real node. */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { createMetrics, openNode } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { checkout } from '../../support/checkout.js'
import { alerts, board, boardQueries, samplesOf } from './samples.js'

const page = readFileSync(join(checkout, 'docs/monitoring.md'), 'utf8')
/** Prometheus makes `up` itself. */
const NO_METRICS = new Set(['and', 'or', 'unless', 'offset', 'group_left', 'up'])

/** All words of a query that are no function, label, time or keyword. */
function metricsIn (query: string): string[] {
  const bare = query.replace(/\{[^}]*\}|\[[^\]]*\]|\b(?:by|on) \([^)]*\)/g, ' ')
  return [...bare.matchAll(/\b[a-z]\w*\b(?!\s*\()/g)].map(([word]) => word)
    .filter(word => !NO_METRICS.has(word))
}

test('the metrics of a query are found, also misspelled ones', t => {
  const query = 'sum by (cache, le) (rate(milpond_a{job="b"}[5m])) > on (job) c offset 1h'
  t.deepEqual(metricsIn(query), ['milpond_a', 'c'])
})

test('a node has each metric of the board, the rules and their page (SPEC H6, H7)', async t => {
  const [metrics, dataDir] = [createMetrics({ lagEveryMs: 1 }), temporaryFolder(t)]
  const caches = { c: { shards: 2, replicas: 1 } }
  const regions = { with: 'far' }
  const node = await openNode({ cluster: 'test', dataDir, caches, regions }, { metrics })
  t.teardown(() => node.close())
  await node.cache('c').put('k', { n: 1 }, { ack: 'durable' })
  let samples: Record<string, number> = {}
  const sizeOf = (file: string): number => statSync(join(dataDir, file)).size
  for await (const batch of node.cache('c').consume({ group: 'g' })) {
    await batch.commit()
    await waitFor(async () => {
      samples = samplesOf(await metrics.text())
      return 'millpond_group_catch_up_seconds{cache="c",consumer_group="g"}' in samples &&
        samples['millpond_store_size_bytes{cache="c"}'] === sizeOf('c.sqlite') &&
        samples['millpond_store_wal_size_bytes{cache="c"}'] === sizeOf('c.sqlite-wal')
    }, 'two looks at the lag, and the sizes of both files')
    break
  }
  for (const name of ['size', 'wal_size', 'free']) {
    t.true((samples[`millpond_store_${name}_bytes{cache="c"}`] ?? 0) > 0, name)
  }
  const served = new Set(Object.keys(samples).map(series => series.replace(/\{.*/, '')))
  const variables = board.templating.list
    .flatMap(({ query }) => /^label_values\((.*), \w+\)$/.exec(query)?.[1] ?? [])
  const named = [...alerts.values(), ...boardQueries, ...variables].flatMap(metricsIn)
  t.true(new Set(named).size > 40)
  t.deepEqual(named.filter(name => !served.has(name)), [])
  const told = [...page.matchAll(/`((?:millpond|process)_\w+)`/g)].map(([, name = '']) => name)
  t.true(told.length > 20)
  t.deepEqual(told.filter(name => !served.has(name) && !served.has(`${name}_bucket`)), [])
})

test('each alert has a query, and one line that says what to do (SPEC H7)', t => {
  const lines = [...page.matchAll(/^\| `(Millpond\w+)` \| [^|]+ \| [^|]{20,} \|$/gm)]
  t.true(alerts.size > 10)
  t.deepEqual(lines.map(([, name]) => name), [...alerts.keys()])
  t.false([...alerts.values()].includes(''))
})
