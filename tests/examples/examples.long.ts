// Examples are documentation that runs.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import test from 'ava'

const run = async (example: string) =>
  (await promisify(execFile)(process.execPath, ['--import=tsx', `examples/${example}.ts`])).stdout
    .trim().split('\n')

test('the cluster example survives the loss of a replica', async t => {
  t.deepEqual(await run('cluster'), ['{ price: 2.6 }'])
})

test('the fields example prints what its comments say', async t => {
  t.deepEqual(await run('fields'), [
    "{ price: 2.95, views: 42, tags: [ 'white' ], best: 2.55, stock: 6 }",
    'false',
    '85123A 2',
    '[ { price: 1.95 }, undefined ]',
    'FIELD_KIND'
  ])
})

test('the sink example prints what its comments say', async t => {
  t.deepEqual(await run('sink'), ['10000', '{ stock: 7 }'])
})

for (
  const [example, lines] of Object.entries({
    source: ['3'],
    'async-map': ['15', '8', '4', 'millpond_connector_loads_total{connector="priced"} 1'],
    'cdc-out': ['2', '1', "[ { key: '85123A', price: 2.55 } ]"],
    'cdc-in': ['lantern undefined', "Map(1) { '1' => 5 }"],
    'request-response': ['{ total: 15 }', '{ total: 15 }', '1'],
    tracing: ['price 2.75 stands for 3 writes', 'feed > put offers > process offers > reprice'],
    files: ['{ price: 2.55 }', '112'],
    'linked-events': ['24 orders of arrival',
      'e1 [40,"cancelled","Ada"]; e2 [10,"cancelled","Ada"]']
  })
) {
  test.serial(`the example ${example} prints what its comments say`, async t => {
    t.deepEqual(await run(example), lines)
  })
}

test('the simulated example holds its promise under faults', async t => {
  t.deepEqual(await run('simulated'), ['every order arrived'])
})
