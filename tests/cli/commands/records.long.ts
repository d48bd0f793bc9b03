/**
 * The commands for single records, the live views and progress lines, as processes against a real
 * nats-server. The nodes run in this process.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { TopRow } from '../../../cli/commands/status.js'
import { openNode } from '../../../node/open-node.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { sampleStore } from '../../storage/stores/tools/sample-store.js'
import { millpond, output, parseLines, startMillpond } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'
import { scriptOf } from '../../support/script.js'
import { openTerminal } from '../terminal/tmux.js'

/** Runs its arguments, and says whether the modes of the terminal are as they were. */
const AND_THE_MODES = 'was=$(stty -g); "$@"; echo "status $?"; ' +
  '[ $was = $(stty -g) ] && echo same || echo other; cat'

async function oneNode (t: ExecutionContext) {
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const node = await openNode({
    cluster: 'c',
    name: 'n1',
    nats: { servers: nats.url },
    dataDir: temporaryFolder(t),
    expectNodes: 1,
    caches: { offers: { shards: 4, replicas: 2, indexes: { price: 'range' } } }
  })
  t.teardown(() => node.close())
  await node.whenReady()
  const flags = ['--cluster', 'c', '--nats', nats.url, '--cache', 'offers']
  const lines = async <T>(args: string[], input?: string): Promise<T[]> =>
    parseLines(await output(t, [...args, ...flags, '--json'], input))
  return { node, cache: node.cache('offers'), flags, lines }
}

test.serial('put and delete write, and get reports the versions (SPEC I7, I8, I12)', async t => {
  const { cache, flags, lines } = await oneNode(t)
  t.deepEqual(await lines(['put', 'k', 'price=2', 'name=tea', '--at', '2024-01-02']), [
    { cache: 'offers', key: 'k', ack: 'in-sync' }
  ])
  await lines(['put', 'k', '{"price":1,"photo":{"base64":"AQI="}}', '--at', '2024-01-01'])
  const on = (day: number) => ({
    kind: 'register',
    version: Date.UTC(2024, 0, day) * 1000,
    at: `2024-01-0${day}T00:00:00.000Z`
  })
  t.deepEqual(await lines(['get', 'k', '--versions']), [{
    price: { value: 2, ...on(2) },
    name: { value: 'tea', ...on(2) },
    photo: { value: { base64: 'AQI=' }, ...on(1) }
  }])

  await cache.put('copy', { other: 1 }, { at: 1000 })
  const printed = await output(t, ['get', 'k', ...flags])
  const atMs = Date.now()
  await lines(['put', 'copy', '-', '--replace', '--at', `${atMs}`, '--ttl', '3600000'], printed)
  t.deepEqual(await cache.get('copy'), await cache.get('k'))
  t.like(await lines(['get', 'copy', '--versions']), [
    { price: { expiresAt: new Date(atMs + 3_600_000).toISOString() } }
  ])

  await lines(['delete', 'k', '--fields', 'photo,name'])
  t.deepEqual(await cache.get('k'), { price: 2 })
  await lines(['delete', 'k'])
  t.like(await millpond(t, ['get', 'k', '--versions', ...flags]), { status: 1, stdout: '' })
})

test.serial('a put or delete that loses to a newer event says so (SPEC I7)', async t => {
  const { cache, flags } = await oneNode(t)
  await cache.put('k', { price: 2, name: 'tea' }, { at: Date.UTC(2024, 0, 2) })
  await cache.delete('gone')
  const lostBy = async (...args: string[]) => {
    const { status, stdout, stderr } = await millpond(t, [...args, '--at', '2024-01-01', ...flags])
    t.is(status, 0)
    return { lost: parseLines<{ lost?: string[] }>(stdout)[0]?.lost, stderr }
  }
  t.deepEqual(await lostBy('put', 'k', 'price=1', 'name=tea', 'stock=3'), {
    lost: ['price'],
    stderr: 'millpond: field price keeps its newer value of 2024-01-02T00:00:00.000Z\n'
  })
  t.deepEqual((await lostBy('put', 'gone', 'price=1')).lost, ['price'])
  t.deepEqual((await lostBy('delete', 'k')).lost?.sort(), ['name', 'price'])
  for (const year of [2023, 2025]) await cache.increment('sold', 'n', year, { at: Date.UTC(year) })
  t.deepEqual(await lostBy('delete', 'sold'), {
    lost: undefined,
    stderr: 'millpond: field n keeps the operations that are dated later\n'
  })
  t.deepEqual(await cache.get('sold'), { n: 2025 })
  t.deepEqual(await lostBy('put', 'k', 'photo={"base64":"AQI="}'), { lost: undefined, stderr: '' })
})

test.serial('a write that is refused at once is status 2, and later 1 (SPEC I7)', async t => {
  const { cache, flags } = await oneNode(t)
  const future = await millpond(t, ['put', 'k', 'a=1', '--at', '2200-01-01', ...flags])
  t.like(future, { status: 2, stdout: '' })
  t.is(await cache.get('k'), undefined)
  const alone = await millpond(t, ['put', 'k', 'a=1', '--ack', '2', ...flags])
  t.like(alone, { status: 1, stdout: '' })
  t.deepEqual(await cache.get('k'), { a: 1 })
})

test.serial('query finds records, and watch prints changes (SPEC I9)', async t => {
  const { cache, flags, lines } = await oneNode(t)
  await cache.putMany([1, 2, 3, 4].map(price => [`k${price}`, { price, isOdd: price % 2 === 1 }]))
  const keys = async (args: string[]) =>
    (await lines<{ key: string }>(args)).map(({ key }) => key).sort()
  t.deepEqual(await keys(['query', 'price>1', 'isOdd=false']), ['k2', 'k4'])
  t.is((await keys(['query', 'price>1', '--limit', '2'])).length, 2)
  await cache.addToSet('k2', 'tags', ['new', 'red'])
  t.deepEqual(await keys(['query', 'price>1', 'tags contains new']), ['k2'])
  const compared = await millpond(t, ['query', 'price>1', 'tags=new', ...flags])
  t.is(compared.status, 2)
  t.regex(compared.stderr, /tags is a set.*FIELD contains VALUE/)
  const unindexed = await millpond(t, ['query', 'isOdd=true', ...flags])
  t.is(unindexed.status, 2)
  t.regex(unindexed.stderr, /price.*--index/)

  t.deepEqual(await keys(['watch', 'k3', '--from', 'earliest', '--count', '1']), ['k3'])
  const watch = startMillpond(t, ['watch', '--prefix', 'k', ...flags])
  await waitFor(() => watch.stderr.includes('watching'), 'the watch', 60_000)
  await cache.put('other', { price: 1 })
  await cache.delete('k1')
  await waitFor(() => watch.stdout.endsWith('\n'), 'the change')
  const { status, stdout } = await watch.end('SIGINT')
  t.is(status, 0)
  t.deepEqual(
    parseLines<{ key: string, deleted: boolean }>(stdout).map(it => [it.key, it.deleted]),
    [['k1', true]]
  )
  t.deepEqual(await cache.consumerGroups(), [])
})

test.serial('top reports writes, and live views outlast the nodes (SPEC I10)', async t => {
  const { node, cache, flags, lines } = await oneNode(t)
  t.like(await lines(['status', '--watch', '100', '--count', '2']), [
    { nodes: [{ node: 'n1' }] },
    { nodes: [{ node: 'n1' }] }
  ])
  const top = startMillpond(t, ['top', '--every', '100', '--json', ...flags])
  const status = startMillpond(t, ['status', '--watch', '100', ...flags])
  await waitFor(() => top.stdout !== '' && status.stdout !== '', 'the first looks', 60_000)
  await cache.put('k', { n: 1 }, { ack: 'durable' })
  const rows = () =>
    parseLines<{ rows: TopRow[] }>(top.stdout.replace(/[^\n]*$/, '')).flatMap(look => look.rows)
  await waitFor(() => rows().some(row => Number(row.batchesPerSecond) > 0), 'a rate')
  t.like(rows()[0], { cache: 'offers', node: 'n1', records: 0, batchesPerSecond: null })
  await node.close()
  for (const view of [top, status]) {
    await waitFor(() => view.stdout.includes('no node is reachable'), 'the silence', 60_000)
    t.is((await view.end()).status, 0)
  }
})

test.serial('top draws in place, scrolls, and gives the terminal back (SPEC I10)', async t => {
  const { cache, flags } = await oneNode(t)
  const terminal = openTerminal(t, ['sh', '-c', `echo before; ${AND_THE_MODES}`, 'sh',
    process.execPath, ...scriptOf('cli/main.js'), 'top', ...flags])
  await terminal.shows(/^offers +n1 +yes +0 /m)
  await cache.put('k', { n: 1 })
  await terminal.shows(
    /^\S+ +cluster c: .*\ncache offers: 1 .*\n\ncache .*\noffers +n1 +yes +1 .*\nq quits\s*$/
  )
  terminal.tmux('resize-window', '-x', '60', '-y', '3')
  await terminal.shows(/arrow keys scroll/)
  terminal.press('Down', 'Down', 'Down')
  await terminal.shows(/^cache .*\noffers/)
  terminal.tmux('resize-window', '-x', '100', '-y', '30')
  terminal.press('q')
  await terminal.shows(/same/)
  t.regex(terminal.screen(), /^before\s+status 0\nsame\s*$/)
})

for (const [signal, status] of [['SIGHUP', 129], ['SIGQUIT', 131]] as const) {
  test.serial(`a view that ${signal} ends gives the terminal back (SPEC I10)`, async t => {
    const { flags } = await oneNode(t)
    const pidFile = join(temporaryFolder(t), 'pid')
    const terminal = openTerminal(t, ['sh', '-c', `ulimit -c 0; echo before; ${AND_THE_MODES}`,
      'sh', 'sh', '-c', 'echo $$ > "$0"; exec "$@"', pidFile, process.execPath,
      ...scriptOf('cli/main.js'), 'status', '--watch', ...flags])
    await terminal.shows(/q quits/)
    process.kill(Number(readFileSync(pidFile, 'utf8')), signal)
    await terminal.shows(/status \d+\n(?:same|other)/)
    t.regex(terminal.screen(), new RegExp(`^before\\s.*status ${status}\\nsame\\s*$`, 's'))
  })
}

test.serial('long commands show percentage and rate on a terminal (SPEC I11)', async t => {
  const { flags } = await oneNode(t)
  const folder = temporaryFolder(t)
  const [rows, saved] = [join(folder, 'rows.csv'), join(folder, 'saved.gz')]
  writeFileSync(rows, `k,price\n${Array.from({ length: 50 }, (_, i) => `k${i},${i}\n`).join('')}`)
  await sampleStore(folder)
  const shown = async (args: string[], start: string, end: string): Promise<string> => {
    const terminal = 'data:text/javascript,process.stderr.isTTY=true'
    const { status, stdout, stderr } = await startMillpond(t, args, [terminal]).ended
    t.is(status, 0, stderr)
    t.regex(stderr, new RegExp(String.raw`${start} \[[=-]+\] ${end}  [\d,]+/s`))
    return stdout
  }
  await shown(['ingest', rows, '--key', 'k', ...flags], 'rows', '100 %  50')
  await shown(['export', saved, ...flags], 'entries', '75 %  50')
  await shown(['import', saved, ...flags], 'entries', '100 %  50')
  await shown(['query', 'price>=0', ...flags], 'found', '75 %  50')
  await shown(['demo', '--events', '2000', '--items', '9'], 'events', String.raw`\d+ %  [\d,]+`)
  const dumped = await shown(['dump', ...flags], 'records', '75 %  50')
  t.like(await millpond(t, ['dump', ...flags]), { stdout: dumped, stderr: '' })
  await shown(['store', 'verify', folder], 'checking cursors', '100 %  2')
  const to = join(folder, 'to')
  await shown(['store', 'backup', folder, '--to', to], 'copying bytes', String.raw`100 %  [\d,]+`)
  await shown(['store', 'compact', folder], 'removing obsolete writes', '100 %  5')
})
