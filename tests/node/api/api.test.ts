/** The public API without NATS, in virtual time. */
import { readFileSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import * as Y from 'yjs'
import { NobodyListensError } from '../../../engine/errors.js'
import { limits, type Limits } from '../../../engine/limits.js'
import { Api } from '../../../node/api/api.js'
import { openApiDocument } from '../../../node/api/openapi.js'
import type { OperationName } from '../../../node/api/schemas.js'
import { consumerPartsOf, type ConsumerParts } from '../../../node/cache/internals.js'
import { coordinatorsOf } from '../../../pubsub/consumer/member.js'
import { CACHE, Cluster } from '../../support/cluster.js'
import { bytesOf, keysOf, putsOf, RemoteMember, replyOf, type Call, type Reply } from './callers.js'

const MAX_BYTES = 32_768

async function served (t: ExecutionContext, own: Partial<Limits> = {}) {
  const cluster = new Cluster(t)
  const caches = { [CACHE]: { shards: 16, groups: 8, indexes: { n: 'range' as const } } }
  await Promise.all(['a', 'b'].map(name => cluster.startNode(name, { caches })))
  await cluster.untilSettled()
  const apis = new Map<string, Api>()
  for (const node of ['a', 'b']) {
    const cache = cluster.cache(node)
    const api = new Api({
      node,
      caches: [cache],
      limits: { ...limits, ...own },
      ports: (consumerPartsOf.get(cache) as ConsumerParts).ports,
      maxBytes: () => MAX_BYTES,
      async forward (to, request) {
        if (!cluster.nodes.has(to)) throw new NobodyListensError(to)
        return await (apis.get(to) as Api).handle({ ...request, isForwarded: true })
      }
    })
    apis.set(node, api)
  }
  const start = (node: string): Call => async (subject, body = {}) => {
    const [operation, group] = subject.split('.') as [OperationName, string?]
    const request = { cache: CACHE, operation, group, body: bytesOf(body) }
    const reply = await (apis.get(node) as Api).handle(request)
    return replyOf(reply.status, reply.body)
  }
  const at = (node: string): Call => (...args) => cluster.time.wait(start(node)(...args), args[0])
  const lagOf = async (): Promise<number | undefined> =>
    (await cluster.time.wait(cluster.cache('b').describeGroup('g'), 'the lag'))?.lag.keys
  return { cluster, a: at('a'), b: at('b'), start, lagOf }
}

const keysIn = ({ changes }: Reply): string[] => changes.map(({ key }) => key).sort()

test('api: each kind of write is read back in its JSON form', async t => {
  const { a, b, cluster } = await served(t)
  const doc = new Y.Doc()
  doc.getText('title').insert(0, 'New')
  const update = { $bytes: Buffer.from(Y.encodeStateAsUpdate(doc)).toString('base64') }
  const odd = { raw: { $bytes: 'AQI=' }, like: { $$bytes: 'x' }, $ref: [{ constructor: 1e30 }] }
  const writes = [
    { op: 'replace', fields: { gone: 1, ...odd } },
    { op: 'put', fields: { p: 1 }, ttlMs: 60_000 },
    { op: 'patch', fields: { s: { value: 5, sequence: 2 } } },
    { op: 'unset', names: ['gone'] },
    { op: 'increment', field: 'c', by: 2, id: 'once' },
    { op: 'addToSet', field: 'tags', elements: ['x', 'y'] },
    { op: 'removeFromSet', field: 'tags', elements: ['x'] },
    { op: 'raiseTo', field: 'hi', value: 7 },
    { op: 'lowerTo', field: 'lo', value: 3 },
    { op: 'applyUpdate', field: 'page', update }
  ]
  for (const { op, ...rest } of writes) t.is((await a(op, { key: 'one', ...rest })).status, 200, op)
  t.is((await b('write', { writes: writes.map(it => ({ key: 'many', ...it })) })).status, 200)
  await b('increment', { key: 'one', field: 'c', by: 2, id: 'once' })
  const fields = { ...odd, p: 1, s: 5, c: 2, tags: ['y'], hi: 7, lo: 3, page: { title: 'New' } }
  const { records } = await b('getMany', { keys: ['one', 'none', 'many'] })
  t.deepEqual(records as unknown, [fields, null, fields])
  t.like(await cluster.time.wait(cluster.cache('a').get('one'), 'a get'), {
    raw: Uint8Array.of(1, 2),
    like: { $bytes: 'x' }
  })
  await a('delete', { key: 'one' })
  t.is((await b('get', { key: 'one' })).fields, null)
  t.deepEqual((await a('shardOf', { keys: ['one'] })).shards, [cluster.cache('a').shardOf('one')])
})

test('api: a bad request is refused with its reason, and changes nothing', async t => {
  const { a } = await served(t)
  const { token } = await a('poll.other')
  const refusals: Array<[string, object | string, string, RegExp]> = [
    ['put', '{"key":', 'BAD_REQUEST', /not JSON/],
    ['put', '[]', 'BAD_REQUEST', /JSON object/],
    ['put', { key: 'k' }, 'BAD_REQUEST', /fields is missing/],
    ['put', { key: 1, fields: {} }, 'BAD_REQUEST', /key must be string, got/],
    ['put', { key: 'k', fields: [] }, 'BAD_REQUEST', /fields must be an object/],
    ['put', { key: 'k', fields: { n: 1 }, ttl: 1 }, 'BAD_REQUEST', /ttl is not a member/],
    ['put', '{"key":"k","fields":{"n":9007199254740993}}', 'BAD_REQUEST', /as a string/],
    ['put', { key: 'k', fields: { n: { $bytes: '?' } } }, 'BAD_REQUEST', /base64/],
    ['put', { key: 'k', fields: { n: 'x'.repeat(MAX_BYTES) } }, 'LIMIT_EXCEEDED', /Send less/],
    ['put', `{"key":"k","fields":{"n":${'['.repeat(9000)}${']'.repeat(9000)}}}`, 'LIMIT_EXCEEDED',
      /nest|deep/],
    ['write', { writes: [{ op: 'put', key: 'k', fields: { n: 1 } }, { op: 'grow' }] },
      'BAD_REQUEST', /writes\.1\.op/],
    ['query', { where: { other: 1 } }, 'NOT_INDEXED', /index/],
    ['scan', { after: 'x' }, 'BAD_REQUEST', /after must be/],
    ['poll.g', { token }, 'BAD_REQUEST', /this cache and consumer group/],
    ['poll.%67', {}, 'BAD_REQUEST', /escaped/],
    ['poll.g', { waitMs: 1e6 }, 'BAD_REQUEST', /waitMs must be <=60000/],
    ['poll.g', { filter: { prefixes: 'a' } }, 'BAD_REQUEST', /prefixes/],
    ['poll.g', { placementGroups: [8] }, 'BAD_REQUEST', /from 0 to 7/],
    ['commit.g', { cursors: { 0: 'mp1.AAAAAAAA' } }, 'CURSOR_INVALID', /damaged/],
    ['commit.g', {}, 'BAD_REQUEST', /either a token or cursors/]
  ]
  for (const [operation, body, code, message] of refusals) {
    const reply = await a(operation, body)
    t.like(reply, { code, changed: 'no', retryable: false }, reply.message)
    t.regex(reply.message, message)
  }
  t.deepEqual((await a('scan')).records, [])
})

test('api: a batch names its failed writes, and no flush of the node reports them', async t => {
  const { a, cluster } = await served(t)
  await a('increment', { key: 'k', field: 'c' })
  const reply = await a('write', {
    writes: [{ op: 'put', key: 'k', fields: { c: 1 } }, { op: 'put', key: 'ok', fields: { n: 1 } },
      { op: 'delete', key: 'k'.repeat(5000) }]
  })
  t.like(reply, { code: 'WRITES_FAILED', changed: 'maybe', retryable: false })
  t.deepEqual(reply.failures.map(it => [it.index, it.code]), [[0, 'FIELD_KIND'], [2,
    'LIMIT_EXCEEDED']])
  t.deepEqual((await a('get', { key: 'ok' })).fields, { n: 1 })
  await t.notThrowsAsync(cluster.flush())
})

test('api: scan and query page through any node, also across a split', async t => {
  const { a, b, cluster } = await served(t)
  const keys = keysOf(120)
  for (const key of keys) await a('put', { key, fields: { n: 1, text: 'x'.repeat(1000) } })
  t.is((await a('getMany', { keys })).code, 'LIMIT_EXCEEDED')
  const admin = await cluster.connect('admin')
  let shards = 16
  for (
    const [operation, request] of [['scan', { limit: 7 }], ['scan', {}], ['query', {
      where: { n: { gte: 1 } }
    }]] as const
  ) {
    const found: string[] = []
    for (let after: string | null = null, pages = 0; pages === 0 || after !== null; pages++) {
      const page: Reply = await (pages % 2 === 0 ? a : b)(operation, { ...request, after })
      found.push(...page.records.map(({ key }) => key))
      after = page.next
      if (pages !== 1) continue
      await cluster.time.wait(admin.split(CACHE, shards *= 2), 'a split')
      await cluster.time.advance(20_000)
    }
    t.deepEqual(found.sort(), keys)
  }
})

test('api: a page that was read ahead hides no change that came after it', async t => {
  const { cluster, a } = await served(t)
  const keys = keysOf(200)
  await a('write', putsOf(keys, { n: 0 }))
  const member = new RemoteMember(a, { batchSize: 10 })
  await member.nextChanges()
  for (let n = 1; n <= 10; n++) {
    await member.poll()
    await cluster.time.advance(1)
    await a('write', { ...putsOf(keys, { n }), ack: 'buffered' })
  }
  await cluster.time.advance(1000)
  await member.catchUp()
  t.deepEqual(keys.map(key => member.copy.get(key)), keys.map(() => ({ n: 10 })))
})

test('api: a lost reply comes again, and a commit at any node counts', async t => {
  const { a, b, lagOf } = await served(t)
  await a('write', putsOf(keysOf(50), { n: 1 }))
  const member = new RemoteMember(a, { batchSize: 10 })
  await member.nextChanges()
  member.call = b
  const { token } = member
  const lost = await member.poll()
  member.token = token
  t.deepEqual(await member.poll(), lost)
  await member.catchUp()
  t.is(member.copy.size, 50)
  t.is(await lagOf(), 0)
})

test('api: a lapsed lease frees the shards at once, and late work is delivered again', async t => {
  const { a, b, cluster } = await served(t)
  await a('put', { key: 'k', fields: { n: 1 } })
  const [slow, other] = [new RemoteMember(a, { leaseMs: 20_000 }), new RemoteMember(b)]
  await slow.nextChanges()
  await cluster.time.advance(15_000)
  t.is((await slow.send('extend')).status, 200)
  await cluster.time.advance(15_000)
  t.is((await slow.send('extend')).status, 200)
  await cluster.time.advance(20_500)
  t.deepEqual(keysIn(await other.until(it => it.changes.length > 0, 25)), ['k'])
  await a('put', { key: 'k', fields: { n: 2 } })
  await other.nextChanges()
  await other.catchUp()
  t.like(await slow.send('commit'), { code: 'LEASE_LOST', status: 409, changed: 'no' })
  t.like((await other.nextChanges()).changes, [{ key: 'k', fields: { n: 2 } }])
  t.is((await slow.poll()).status, 200)
})

test('api: a member that never returns causes no second redelivery', async t => {
  const { a, b, cluster, lagOf } = await served(t)
  await a('put', { key: 'k', fields: { n: 1 } })
  await new RemoteMember(a, { leaseMs: 1000 }).nextChanges()
  const other = new RemoteMember(b)
  await other.nextChanges()
  await other.catchUp()
  await other.send('leave')
  await cluster.time.advance(310_000)
  t.is(await lagOf(), 0)
  t.deepEqual(cluster.node('a').status().consumers, [])
})

/** Two members with uncommitted work at the first, whose node is then killed. */
async function killedHost (t: ExecutionContext, isCoordinator: boolean) {
  const { a, b, cluster } = await served(t)
  const { router } = (consumerPartsOf.get(cluster.cache('a')) as ConsumerParts).readers
  const isA = (coordinatorsOf(router, 'g')[0] === 'a') === isCoordinator
  const [host, survivor] = isA ? [a, b] : [b, a]
  const [first, second] = [new RemoteMember(host), new RemoteMember(survivor)]
  for (let round = 0; round < 15; round++) for (const it of [first, second]) await it.poll()
  await a('write', putsOf(keysOf(100), { n: 1 }))
  await cluster.time.advance(10_000)
  await first.send('extend')
  const open = keysIn(await first.nextChanges())
  cluster.kill(isA ? 'a' : 'b')
  for (let round = 0; round < 50; round++) await second.until(() => true)
  await second.catchUp()
  first.call = survivor
  return { first, second, open, survivor }
}

test('api: a member keeps its shards when its node dies, and gets its batch again', async t => {
  const { first, second, open } = await killedHost(t, false)
  t.false(open.some(key => second.copy.has(key)))
  t.is((await first.send('commit')).code, 'LEASE_LOST')
  first.copy.clear()
  const uncommitted = keysIn(await first.until(() => first.copy.size + second.copy.size === 100))
  t.true(open.every(key => first.copy.has(key)))
  await first.send('leave')
  await second.until(() => uncommitted.every(key => second.copy.has(key)), 25)
})

test('api: late work is delivered again if its client only polls', async t => {
  const { first, second, open: [key = ''], survivor } = await killedHost(t, true)
  await survivor('put', { key, fields: { n: 2 } })
  await second.nextChanges()
  await second.catchUp()
  t.deepEqual((await first.poll()).changes, [])
  await second.until(({ changes }) => changes?.some(change => change.key === key))
})

test('api: a poll that cannot be forwarded does not wait a second time', async t => {
  const { a, b, cluster } = await served(t)
  const { token } = await a('poll.g')
  cluster.kill('a')
  const { clock } = (consumerPartsOf.get(cluster.cache('b')) as ConsumerParts).ports
  const begunMs = clock.monotonicMs()
  t.like(await b('poll.g', { token, waitMs: 20_000 }), { status: 200, changes: [] })
  t.true(clock.monotonicMs() - begunMs < 100)
})

test('api: late work is delivered again even if its session died with its node', async t => {
  const { first, second, open: [key = ''], survivor } = await killedHost(t, true)
  await survivor('put', { key, fields: { n: 2 } })
  t.deepEqual(keysIn(await second.nextChanges()), [key])
  await second.catchUp()
  second.copy.set(key, { n: 1 }) // the first member's late write
  t.is((await first.send('commit')).code, 'LEASE_LOST')
  await second.until(({ changes }) => changes?.some(change => change.key === key))
  t.deepEqual(second.copy.get(key), { n: 2 })
})

test('api: skipUnchanged and minIntervalMs reach the consumer', async t => {
  const { a } = await served(t)
  const member = new RemoteMember(a, { skipUnchanged: true, minIntervalMs: 2000 })
  const put = (n: number) => a('put', { key: 'k', fields: { n } })
  await put(1)
  await member.nextChanges()
  await put(2)
  t.deepEqual((await member.poll()).changes, [])
  t.like((await member.nextChanges()).changes, [{ fields: { n: 2 } }])
  await put(2)
  for (let polls = 0; polls < 15; polls++) t.deepEqual((await member.poll()).changes, [])
})

test('api: a large batch takes several replies, and no large record is skipped', async t => {
  const { a, cluster, lagOf } = await served(t)
  const cache = cluster.cache('a')
  const text = '\u0001'.repeat(2000) // six times as long in JSON
  await cluster.time.wait(cache.putMany(keysOf(20).map(key => [key, { text }])), 'the puts')
  const member = new RemoteMember(a)
  t.is((await member.nextChanges()).changes.length, 2)
  await member.send('commit')
  t.is(await lagOf(), 20)
  await member.catchUp()
  t.is(member.copy.size, 20)
  await cluster.time.wait(cache.put('large', { n: 1, text: text.repeat(4) }), 'a put')
  for (let tries = 0; tries < 2; tries++) {
    const refused = await member.until(it => it.code !== undefined)
    t.is(refused.code, 'LIMIT_EXCEEDED')
    t.regex(refused.message, /"large".*max_payload.*filter\.fields/)
  }
  Object.assign(member.options, { filter: { fields: ['n'] } })
  t.like((await member.nextChanges()).changes, [{ key: 'large', fields: { n: 1 } }])
})

test('api: missed deletes are an error unless the member handles resets', async t => {
  const { a, cluster } = await served(t)
  await a('put', { key: 'k', fields: { n: 1 } })
  const member = new RemoteMember(a)
  await member.catchUp()
  await member.send('leave')
  await cluster.time.advance(5000)
  await cluster.time.wait(cluster.cache('a').forgetGroup('g'), 'the removal')
  for (let tries = 0; tries < 2; tries++) {
    t.is((await member.until(it => it.code !== undefined)).code, 'DELETES_MISSED')
  }
  Object.assign(member.options, { handlesResets: true })
  const { resets, changes } = await member.nextChanges()
  t.deepEqual(resets, changes.map(({ shard }) => shard))
})

test('api: explicit cursors resume on any node, and move the group only by a commit', async t => {
  const { a, b, cluster, lagOf } = await served(t)
  const earlier = new RemoteMember(a) // its terms must not fence the others
  await earlier.catchUp()
  await earlier.send('leave')
  await a('write', putsOf(keysOf(80), { n: 1 }))
  const read = async (call: Call, placementGroups: number[], from: object = {}) => {
    const cursors = { ...from }
    const reader = new RemoteMember(call, { placementGroups, cursors, batchSize: 15 })
    for (let isDone = false; !isDone;) {
      const reply = await reader.poll()
      t.is(reply.code, undefined, reply.message)
      Object.assign(cursors, reply.cursors)
      isDone = reply.isCaughtUp
    }
    return { cursors, keys: [...reader.copy.keys()] }
  }
  const [low, high] = [await read(a, [0, 1, 2, 3]), await read(b, [4, 5, 6, 7])]
  t.deepEqual([...low.keys, ...high.keys].sort(), keysOf(80))
  const [changed = ''] = low.keys
  await a('put', { key: changed, fields: { n: 2 } })
  const later = await read(b, [0, 1, 2, 3], low.cursors)
  t.deepEqual(later.keys, [changed])
  t.is(await lagOf(), 80)
  t.is((await b('commit.g', { cursors: { ...later.cursors, ...high.cursors } })).status, 200)
  await cluster.time.advance(1000)
  t.is(await lagOf(), 0)
  t.deepEqual((await read(a, [0, 1, 2, 3], low.cursors)).keys, [changed], 'an older checkpoint')
  await cluster.time.advance(1000)
  t.is(await lagOf(), 1)
  const start = { 4: 'earliest', 5: 'earliest', 6: 'earliest', 7: 'earliest' }
  t.deepEqual((await read(a, [4, 5, 6, 7], start)).keys.sort(), high.keys.sort())
})

test('api: explicit cursors do not move a new group before its first commit', async t => {
  const { a, b, cluster } = await served(t)
  await a('write', putsOf(keysOf(20), { n: 1 }))
  const placementGroups = [0, 1, 2, 3, 4, 5, 6, 7]
  const read = async (call: Call, cursors: object): Promise<number> => {
    const reader = new RemoteMember(call, { placementGroups, cursors })
    for (let isDone = false; !isDone;) {
      const reply = await reader.poll()
      Object.assign(cursors, reply.cursors)
      isDone = reply.isCaughtUp
    }
    return reader.copy.size
  }
  const cursors = {}
  t.is(await read(a, cursors), 20)
  t.is(await read(b, cursors), 0, 'another session continues')
  await cluster.time.advance(1000)
  t.is(await read(a, {}), 20, 'the engine restarts without a checkpoint')
})

test('api: explicit replies number the parts of a batch, whose cursors come last', async t => {
  const { a } = await served(t)
  // Control characters take six bytes each as JSON.
  await a('write', putsOf(['{k}1', '{k}2'], { text: '\u0001'.repeat(2000) }))
  await a('write', putsOf(['{k}3', '{k}4'], { text: '\u0001'.repeat(2000) }))
  const reader = new RemoteMember(a, { placementGroups: [0, 1, 2, 3, 4, 5, 6, 7] })
  let first = await reader.poll()
  while (first.changes.length === 0) first = await reader.poll()
  const second = await reader.poll()
  t.like(first, { part: 0, hasMoreParts: true })
  t.like(second, { part: 1, hasMoreParts: false })
  t.deepEqual([first, second].map(it => Object.keys(it.cursors ?? {}).length > 0), [false, true])
  t.is(reader.copy.size, 4)
})

test('api: requests and sessions are bounded', async t => {
  const { a, start, cluster } = await served(t, { maxApiRequests: 2, maxApiSessions: 1 })
  const puts = keysOf(3).map(key => start('a')('put', { key, fields: { n: 1 } }))
  const replies = await cluster.time.wait(Promise.all(puts), 'the puts')
  t.deepEqual(replies.map(({ status }) => status), [200, 200, 429])
  const member = new RemoteMember(a)
  await member.catchUp()
  t.like(await a('poll.h'), { code: 'TOO_BUSY', retryable: true })
  await member.send('leave')
  t.is((await a('poll.h')).status, 200)
})

test('api: docs/openapi.json is what `millpond serve` publishes', t => {
  const file = readFileSync(new URL('../../../docs/openapi.json', import.meta.url), 'utf8')
  t.deepEqual(JSON.parse(file), JSON.parse(JSON.stringify(openApiDocument(limits))))
})
