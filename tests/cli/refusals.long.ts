/**
 * Refusals of the command line: one line on standard error that names the value and the fix, status
 * 2, and no stack trace. One after the other: many processes that start at once only wait for each
 * other.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { withClient } from '../../cli/client.js'
import { failureOf, starting } from '../../cli/failure.js'
import { run } from '../../cli/program.js'
import { ConfigError, ConnectionError, MillpondError, StoreError,
  UnavailableError } from '../../engine/errors.js'
import { millpond, output, startNode } from '../support/millpond-process.js'
import { freePort, startNatsServer, type NatsServer } from '../support/nats-server.js'

let nats: NatsServer | undefined
let clusters = 0
test.before(async () => {
  nats = await startNatsServer()
})
test.after.always(async () => {
  await nats?.stop()
})

async function refuses (t: ExecutionContext, args: readonly string[], line: RegExp): Promise<void> {
  const { status, stdout, stderr } = await millpond(t, args)
  t.is(status, 2, stderr)
  t.is(stdout, '')
  t.regex(stderr, /^millpond: [^\n]*\n$/, 'it is one line')
  t.regex(stderr, line)
}

function place (): string[] {
  return ['--cluster', `r${++clusters}`, '--nats', nats?.url ?? '', '--cache', 'offers']
}

const WRONG: Array<[args: string[], line: RegExp]> = [
  [['demo', '--evnets', '5'], /unknown option '--evnets'.*--events.*see millpond demo --help/],
  [['demo', '--events', 'many'], /--events "many": give a whole number from 1 to/],
  [['demo', '--input', 'x.csv'], /--key is missing/],
  [['demo', '--input', 'x.txt', '--key', 'k'], /cannot tell the format of x\.txt.*--format/],
  [['demo', '--cold', '--items', '5'], /--cold.*cannot be used with.*--items/],
  [['node', '--memory-mib', '64'], /--memory-mib needs a disk.*give --data too/],
  [['node', '--shards', '0'], /--shards "0": give a whole number from 1 to 65536/],
  [['node', '--durability', 'full'], /--durability "full": give one of async, sync/],
  [['node', '--durability', 'sync'], /--durability "sync" needs a disk; give --data too/],
  [['node', '--log-level', 'loud'], /--log-level "loud": give one of silent, error/],
  [['node', '--index', 'country'], /--index "country": give fields with equality or range/],
  [['node', '--shards', '4', '--groups', '8'], /groups \(8\) must not be more than shards \(4\)/],
  [['node', '--name', 'a.b'], /node name.*a\.b/],
  [['node', '--metrics-port', '70000'],
    /--metrics-port "70000": give a whole number from 0 to 65535/],
  [['node', '--check', '--dashboard', 'records'], /^--dashboard: .*give --metrics-port too/],
  [['node', '--check', '--dashboard-hosts', 'a'], /^--dashboard-hosts: .*give --metrics-port too/],
  [['serve', '--listen', '0.0.0.0'], /--listen "0.0.0.0" is not a loopback.*--token-file/],
  [['ingest', 'x.csv'], /'--key <field>' not specified.*see millpond ingest --help/],
  [['ingest', '--key', 'k'], /missing required argument 'file'/],
  [['ingest', 'x.csv', '--key', 'k', '--ack', 'most'],
    /--ack "most": give in-sync, buffered, durable, majority, all or a number/],
  [['ingest', 'x.csv', '--key', 'k', '--fields', 'a,,b'], /--fields "a,,b"/],
  [['ingest', 'x.csv', '--key', 'k', '--types', 'zip'], /--types "zip": give column=type/],
  [['ingest', 'x.csv', '--key', 'k', '--encoding', 'ansi'], /--encoding "ansi": give/],
  [['ingest', 'x.csv', '--key', 'k', '--at-zone', 'UTC'], /--at is missing/],
  [['cache', 'drop', 'orders'], /deletes all records of "orders" for good. Give --yes/],
  [['cache', 'create', '../orders'], /cache name "..\/orders" is invalid/],
  [['index', 'add', 'price'], /"price": give fields with equality or range/],
  [['bridge'], /missing required argument 'file'/],
  [['bridge', 'none.json'], /none\.json cannot be read/],
  [['bridge', 'package.json'], /package\.json: a bridge is an object with either "from"/],
  [['consume'], /'--group <group>' not specified/],
  [['consume', '--group', 'g', '--member', ''], /--member "": give a name/],
  [['groups', 'reset', 'g', '--to', 'now'], /--to "now": give earliest/],
  [['consume', '--group', 'g', '--from', 'now'], /--from "now": give earliest, latest, or a time/],
  [['consume', '--group', 'g', '--skip-unchanged', 'a,'], /--skip-unchanged "a,": give names/],
  [['watch', '--min-interval', '3600001'], /--min-interval "3600001"/],
  [['consume', '--group', 'g', '--rate', '-1'], /--rate "-1": give a number above 0/],
  [['consume', '--group', 'g', '--rate', '1e-9'],
    /--rate "1e-9": give a number of at least 0\.001/],
  [['chaos', '--scenario', 'node-kiled'], /scenario "node-kiled" does not exist; .*node-killed/],
  [['chaos', '--scenario', 'node-killed', '--minutes', '3'],
    /--scenario "node-killed" has its own duration; leave out --minutes$/],
  [['chaos', '--shards', '4', '--groups', '9'], /--groups 9: give at least as many --shards/],
  [['chaos', '--report', '/dev/null/x'], /--report "\/dev\/null\/x": .*give another folder/],
  [['chaos', '--replicas', '5'], /--replicas 5: there are 4 nodes; give fewer replicas/],
  [['chaos', '--replicas', '1'], /--replicas "1": give a whole number from 2 to 9/],
  [['chaos', '--nodes', '1'], /--nodes "1": give a whole number from 2 to 9/],
  [['size'], /'--records <n>' not specified/],
  [['size', '--records', '5m'], /--records "5m": give a whole number of at least 1, such as/],
  [['size', '--records', '1M', '--regions', 'eu'], /--regions "eu": give a whole number from 1/],
  [['size', '--records', '1M', '--shards', '4', '--groups', '8'], /--groups 8: give at least as/],
  [['query', 'price=>1'], /^condition "price=>1"/],
  [['query', 'price<='], /^condition "price<="/],
  [['get', 'k', '--nats-passs=hush'], /unknown option '--nats-passs'/],
  [['query', 'price> =1'], /^condition/],
  [['status', '-phush'], /unknown option '-p'/],
  [['status', '--nats', 'nats://h:1?token=hush'], /\(nats:..h:1\?\*\*\*\)/],
  [['context', 'select', 'none'], /there is no context "none"/],
  [['context', 'add', 'a.b'], /context name .*a\.b/],
  [['permissions', '--role', 'boss'], /^--role "boss": give one of node, writer, reader, admin/],
  [['permissions', '--role', 'reader'], /^--name is missing/],
  [['forget'], /missing required argument 'store'/],
  [['get'], /missing required argument 'key'/],
  [['get', 'a', 'b'], /too many arguments/],
  [['get', ''], /^key "": a key must not be empty/],
  [['get', 'x'.repeat(100_000)], /^key "x{40}…": key .* at most \d+ are allowed/],
  [['put', 'k'], /missing required argument 'fields'/],
  [['put', 'k', 'price'], /^field "price": give name=value/],
  [['put', 'k', '{price:1}'], /is not valid JSON: .*put it in single quotes/],
  [['put', 'k', 'a=1', '--at', 'noon'], /^--at "noon": give a time such as/],
  [['put', 'k', 'a=1', '--ttl', '0'], /^--ttl "0": give a whole number of at least 1/],
  [['delete', ''], /^key "": a key must not be empty/],
  [['query', 'price!=2'], /^condition "price!=2": give a field, one of = < <= > >=/],
  [['query', 'a=1', 'a=2'], /^condition "a=2": the field already has a = condition/],
  [['query', '{"a":{"like":1}}'], /^a.like is not an operator/],
  [['watch', 'k', '--prefix', 'p'], /^--prefix "p": give a key or a prefix, not both/],
  [['watch', '--from', 'now'], /^--from "now": give one of earliest, latest/],
  [['top', '--every', '5'], /^--every "5": give a whole number from 100/],
  [['status', '--watch', 'often'], /^--watch "often": give a whole number from 100/],
  [['status', '--count', '2'], /^--count 2 applies only to --watch/],
  [['completion', 'csh'], /^shell "csh": give one of bash, zsh, fish/],
  [['init', '/dev/null/x'], /^directory "\/dev\/null\/x": ENOTDIR.*give a writable directory/],
  [['export', '--after', ''], /^key "": a key must not be empty/],
  [['import', '-', '--stores', '0'], /^--stores "0": give a whole number from 1/],
  [['forget', ''], /^store "": give the id of a store/],
  [['purge', 'lamp'], /too many arguments/],
  [['drain', 'a.b'], /node name .*a\.b/],
  [['split', 'default', '--to', '1'], /^--to "1": give a whole number/],
  [['merge', 'default', '--to', '0'], /^--to "0": give a whole number/],
  [['replicas', '0'], /^replicas "0": give a whole number/],
  [['place', 'a', '--to-weight', '5000'], /^--to-weight "5000": give a number of at most 1000/],
  [['forget-group', ''], /^group "": group must be the name of the consumer group/],
  [['store'], /^store "": give inspect, verify, compact or backup/],
  [['store', 'mend', 'data'],
    /^unknown command 'mend'; valid names are inspect, verify, compact, backup/],
  [['store', 'verify', 'nowhere'], /^directory "nowhere": ENOENT.*the node's --data directory/],
  [['store', 'inspect', '.', '--cache', 'x'], /^directory ".": it has no store of --cache "x"/],
  [['store', 'backup', '.'], /'--to <target>' not specified.*see millpond store backup --help/],
  [['help', 'stauts'],
    /^help "stauts": there is no such command; valid names are status, .*--help$/],
  [['help', 'x'.repeat(100_000)], /^help "x{40}…": there is no such command/],
  [['grow'], /unknown command 'grow'.*see millpond --help/],
  [['status', '--nats', 'nats://me:secret@host'],
    /credentials in a NATS server URL are not supported.*give --nats-user and --nats-pass/],
  [['status', '--nats', ','], /--nats ",": give a NATS server, such as nats:/],
  [['status', '--nats', 'nats://:x'], /--nats: not a NATS server URL: nats:..:x/],
  [['node', '--data', import.meta.filename],
    /cannot open the store .*: the path of its directory is a file. Give .* with --data/]
]
for (const [args, line] of WRONG) {
  const shown = args.map(arg => arg === '' ? '""' : arg.slice(0, 60)).join(' ')
  test(`millpond ${shown} is refused`, async t => {
    const error = await t.throwsAsync(run(args))
    const failure = failureOf(error)
    t.is(failure.status, 2, String(error?.stack))
    t.false(failure.line.includes('\n'))
    t.regex(failure.line, line)
  })
}

for (
  const error of [new UnavailableError('no'), new StoreError('no'), new ConnectionError('no')]
) {
  test(`${error.code} is status 2 at the start of a command, and 1 on its way`, async t => {
    const atStart = await t.throwsAsync(starting(Promise.reject(error)))
    t.deepEqual(failureOf(atStart), { line: 'no', status: 2 })
    t.deepEqual(failureOf(error), { line: 'no', status: 1 })
  })
}

test('a flag that cannot be is status 2 also on the way, and a bug is one at any time', async t => {
  t.is(failureOf(new ConfigError('no')).status, 2)
  const bug = await t.throwsAsync(starting(Promise.reject(new TypeError('no'))))
  t.is(failureOf(bug).status, 70)
})

test('advice about data directories is given in flags, wherever it comes from', async t => {
  const files = ['node/replica/open-store.ts', 'storage/loading.ts',
    'storage/stores/sqlite-file.ts', 'storage/stores/sqlite-file.ts']
  for (const file of files) {
    const source = readFileSync(resolve(import.meta.dirname, '../..', file), 'utf8')
    const text = source.replaceAll(/['`] \+\n *['`]/g, '')
    const advice = [...text.matchAll(/give (?:the|this) node [^':]*directory[^',]*/gi)].map(String)
    t.true(advice.length > 0, file)
    for (const setting of advice) {
      const { line } = failureOf(
        new MillpondError('STORE', setting, {
          changed: 'no',
          retryable: false
        })
      )
      t.regex(line, /give (?:another|an empty) directory with --data/i, `${file}: ${setting}`)
    }
  }
})

test.serial('a cluster that stops answering on the way is status 1', async t => {
  const where = place()
  const node = await startNode(t, [...where, '--name', 'n1', '--shards', '4', '--replicas', '1'])
  const cluster = where[1] ?? ''
  const flags = { cluster, client: { cluster, nats: { servers: nats?.url ?? '' } } }
  const error = await t.throwsAsync(
    withClient(flags, async client => {
      await node.end()
      return await client.cache('offers').get('k')
    }),
    { code: 'UNAVAILABLE' }
  )
  t.is(failureOf(error).status, 1)
})

test.serial('a refusal is one line on standard error, with status 2', async t => {
  await refuses(t, ['get', 'a', 'b'], /too many arguments/)
  await refuses(t, ['node', '--name', 'a.b'], /node name.*a\.b/)
})

test.serial('a password in a URL is not repeated', async t => {
  t.notRegex((await millpond(t, ['status', '--nats', 'nats://me:secret@host'])).stderr, /secret/)
})

test.serial('a server that is not there is named, by every one-shot command', async t => {
  const url = `nats://127.0.0.1:${await freePort()}`
  const commands = [['ingest', '-', '--format', 'csv', '--key', 'k'], ['consume', '--group', 'g'], [
    'get',
    'k'
  ], ['dump'], ['forget', 'n1'], ['forget-group', 'g'], ['status'], ['groups'], ['purge']]
  await Promise.all(
    commands.map(command =>
      refuses(
        t,
        [...command, '--nats', url],
        new RegExp(`cannot connect to NATS at ${url} .*start nats-server.*correct --nats$`, 'm')
      )
    )
  )
})

test.serial('a cluster nobody runs and a cache or node it does not have are named', async t => {
  const where = place()
  await refuses(
    t,
    ['status', ...where.slice(0, 4)],
    /no node of cluster r\d+ answered within 3000 ms/
  )
  await startNode(t, [...where, '--name', 'n1', '--shards', '4', '--replicas', '1'])
  await refuses(
    t,
    ['dump', ...where.slice(0, 4), '--cache', 'others'],
    /cluster r\d+ does not run cache "others"; it runs offers/
  )
  await refuses(
    t,
    ['status', ...where.slice(0, 4), '--cache', 'others'],
    /cluster r\d+ does not run cache "others"; it runs offers/
  )
  await refuses(
    t,
    ['dump', ...where, '--node', 'n2'],
    /--node "n2": no such node; the nodes are n1/
  )
})

test.serial('a second process under a taken name is refused, and the first goes on', async t => {
  const where = place()
  const flags = [...where, '--name', 'n1', '--shards', '4', '--replicas', '1', '--log-level',
    'silent']
  await startNode(t, flags)
  await refuses(
    t,
    ['node', '--memory', ...flags],
    /node name n1 is already used.*Choose another name/
  )
  await output(t, ['status', ...where])
})

test.serial('settings that contradict the cluster are refused with both values', async t => {
  const where = place()
  await startNode(t, [...where, '--name', 'n1', '--shards', '4', '--replicas', '1'])
  await refuses(
    t,
    ['node', '--memory', ...where, '--name', 'n2', '--shards', '8', '--replicas', '1',
      '--log-level', 'silent'],
    /offers .* n1: shards 8 here, 4 there, groups 8 here, 4 there \(by default, groups is/
  )
})

test.serial('settings contradicting the data directory are refused with both values', async t => {
  const where = place()
  const directory = mkdtempSync(join(tmpdir(), 'millpond-refusals-'))
  t.teardown(() => {
    rmSync(directory, { recursive: true, force: true })
  })
  const flags = [...where, '--name', 'n1', '--replicas', '1', '--data', directory]
  await (await startNode(t, [...flags, '--shards', '4'])).end()
  await refuses(
    t,
    ['node', ...flags, '--shards', '8', '--log-level', 'silent'],
    new RegExp(
      'shards 8 contradicts the data in the store of cache offers \\(.*\\), which was written ' +
        'with shards 4. Use 4, or give another directory with --data'
    )
  )
})

test.serial('a data directory that another node uses is refused', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-refusals-'))
  t.teardown(() => {
    rmSync(directory, { recursive: true, force: true })
  })
  await startNode(t, [...place(), '--name', 'n1', '--shards', '4', '--data', directory])
  await refuses(t, ['node', ...place(), '--name', 'n2', '--shards', '4', '--data', directory,
    '--log-level', 'silent'], new RegExp(directory))
})

test.serial('the version is that of the package alone, and help goes to stdout', async t => {
  const { version } = JSON.parse(
    readFileSync(resolve(import.meta.dirname, '../../package.json'), 'utf8')
  ) as { version: string }
  t.is(await output(t, ['--version']), `${version}\n`)
  t.regex(await output(t, ['--help']), /^Usage: millpond /)
  t.regex(await output(t, ['ingest', '--help']), /^Usage: millpond ingest /)
  const bare = await millpond(t, [])
  t.is(bare.status, 2)
  t.regex(bare.stderr, /^Usage: millpond /)
})

test.serial('too many replicas, and a file behind --cursors, are named in flags', async t => {
  const where = place()
  await startNode(t, [...where, '--shards', '4', '--replicas', '2'])
  const told: Array<[args: string[], line: RegExp]> = [
    [['put', 'k', 'n=1', '--ack', '5'], /^--ack 5: the cache has 2 replicas; give .* 2 at most$/],
    [['delete', 'k', '--ack', 'durable:5'], /^--ack durable:5: the cache has 2 replicas; give/],
    [['import', '-', '--stores', '5'], /^--stores 5: the cache has 2 replicas; give 2 at most$/],
    [['export', '--cursors', 'out.ndjson'],
      /^--cursors "out.ndjson": no such .*put it first: millpond export out.ndjson --cursors$/]
  ]
  for (const [args, line] of told) {
    const { status, stderr } = await millpond(t, [...args, ...where])
    t.is(status, 2, stderr)
    t.regex(stderr.replace(/^millpond: (.*)\n$/, '$1'), line)
  }
})
