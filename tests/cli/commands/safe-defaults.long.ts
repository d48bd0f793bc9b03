/** With default flags, commands lose no line, hide no failure, and write private files. */
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { waitFor } from '../../../verification/testing/support.js'
import { parseLines, startMillpond, startNode } from '../../support/millpond-process.js'
import { newPlace, newServer, nodeWithRecord } from '../settings/places.js'

const RECORDS = 200

async function startCluster (t: ExecutionContext) {
  const [{ folder, within }, { url }] = [newPlace(t), await newServer(t, '')]
  const { node } = await nodeWithRecord(t, { servers: url })
  const cache = node.cache('default')
  await Promise.all(Array.from({ length: RECORDS - 1 }, (_, n) => cache.put(`k${n}`, { n })))
  await cache.flush()
  /** @param tail shell text that follows the command, such as a pipe */
  const run = (args: readonly string[], tail = '') =>
    startMillpond(t, [...args, '--nats', url], [], [...within(), 'sh', '-c', `"$@" ${tail}`, 'sh'])
      .ended
  const consume = (flags: readonly string[], tail = '') =>
    run(['consume', '--group', 'g', '--until-idle', '300', ...flags], tail)
  return {
    folder,
    run,
    consume,
    linesOf: (file: string) => parseLines(readFileSync(join(folder, file), 'utf8')).length,
    uncommitted: async () => parseLines((await consume(['--no-commit'])).stdout).length
  }
}

test.serial('lines in a pipe are committed only with --commit (SPEC I5)', async t => {
  const { consume, uncommitted } = await startCluster(t)
  const { stdout, stderr } = await consume([], '| head -n 1')
  t.is(parseLines(stdout).length, 1)
  t.regex(stderr, /nothing is committed.*--exec/)
  t.is(await uncommitted(), RECORDS)
  t.like(await consume(['--commit'], '| cat'), { stderr: '' })
  t.is(await uncommitted(), 0)
})

test.serial('lines in a file are committed (SPEC I5)', async t => {
  const { consume, uncommitted, linesOf } = await startCluster(t)
  t.like(await consume([], '> out'), { status: 0, stderr: '' })
  t.is(linesOf('out'), RECORDS)
  t.is(await uncommitted(), 0)
})

test.serial('a batch is committed only if the command of --exec succeeds (SPEC I5)', async t => {
  const { consume, uncommitted, linesOf } = await startCluster(t)
  for (
    const [command, cause] of [['head -n 1; exit 3', 'status 3'], ['kill -9 $$', 'SIGKILL'], [
      'no-such-command',
      'status 127'
    ]] as const
  ) {
    const { status, stderr } = await consume(['--exec', command])
    t.is(status, 1)
    t.true(stderr.includes(`ended with ${cause}. Its batch is not committed`), stderr)
  }
  t.like(await consume(['--exec', 'kill $PPID; exec sleep 600']), { status: 0 }, 'it is ended')
  t.like(await consume(['--exec', ' ']), { status: 2 })
  t.is(await uncommitted(), RECORDS)
  t.like(await consume(['--exec', 'cat >> out']), { status: 0, stderr: '' })
  t.is(linesOf('out'), RECORDS)
  t.is(await uncommitted(), 0)
})

test.serial('resets are lines of the output, also for --exec (SPEC C36)', async t => {
  const { run, consume, folder } = await startCluster(t)
  await consume([], '> first')
  for (const [flags, tail] of [[[], '> out'], [['--exec', 'cat >> out'], '']] as const) {
    writeFileSync(join(folder, 'out'), '')
    t.like(await run(['forget-group', 'g']), { status: 0 })
    t.like(await consume(flags, tail), { status: 0, stderr: '' })
    const lines = parseLines<{ reset?: true, shard: number }>(
      readFileSync(join(folder, 'out'), 'utf8')
    )
    const told = new Set<number>()
    for (const { reset, shard } of lines) {
      t.is(told.has(shard), reset !== true, 'each shard has one reset, before its changes')
      told.add(shard)
    }
    t.is(lines.length, RECORDS + told.size)
  }
})

test.serial('only its owner can read an export (SPEC I6)', async t => {
  const { run, folder } = await startCluster(t)
  t.like(await run(['export', 'all.ndjson']), { status: 0 })
  t.is(statSync(join(folder, 'all.ndjson')).mode & 0o777, 0o600)
})

test.serial('ingest ends with status 1 if any row is rejected (SPEC I4)', async t => {
  const { run, folder } = await startCluster(t)
  writeFileSync(join(folder, 'in.ndjson'), '{"id":"a","n":1}\n{"n":2}\n{"id":"b","n":3}\n')
  const { status, stdout, stderr } = await run(['ingest', 'in.ndjson', '--key', 'id'])
  t.like(parseLines(stdout), [{ read: 3, written: 2, rejected: 1 }])
  t.regex(stderr, /line 2: .*\n.*1 of 3 rows were rejected/)
  t.is(status, 1)
})

test.serial('consume waits through an outage that meets its commit (SPEC I5)', async t => {
  const [{ folder }, { url }] = [newPlace(t), await newServer(t, '')]
  const start = () =>
    startNode(t, ['--nats', url, '--name', 'a', '--data', join(folder, 'a'), '--replicas', '1'])
  const put = (key: string) => startMillpond(t, ['put', key, '{"n":1}', '--nats', url]).ended
  const node = await start()
  await put('before')
  const killed = join(folder, 'killed')
  const exec = `cat; test -e ${killed} || { touch ${killed}; kill -9 ${node.child.pid}; }`
  const consumer = startMillpond(t, ['consume', '--group', 'g', '--nats', url, '--exec', exec])
  await node.ended
  await sleep(15_000) // longer than a job would try
  await start()
  await put('after')
  await waitFor(() => consumer.stdout.includes('after'), 'a change after the outage')
  t.like(await consumer.end('SIGTERM'), { status: 0 })
})
