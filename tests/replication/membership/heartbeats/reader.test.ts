/** Compact heartbeats from their writer to a reader, over a link that loses, delays and doubles. */
import test from 'ava'
import { decodeCbor, encodeCbor } from '../../../../engine/base/cbor.js'
import { limits, limitsWith } from '../../../../engine/limits.js'
import { HeartbeatReader, HeartbeatWriter, encodeHeartbeat, type CacheState,
  type Heartbeat } from '../../../../replication/membership/heartbeat.js'
import { PHASES } from '../../../../replication/membership/phases.js'
import { SimRandom } from '../../../../verification/sim/random.js'
import { cacheStateWith, encodeWhole, heartbeatWith } from '../../../support/heartbeats.js'
import { describeSeed, pickSeed } from '../../../support/ports.js'

const [HEARTBEAT_MS, SPAN_HEARTBEATS] = [500, 8]
const ROOTS = ['0123456789abcdef', 'ffffffffffffffff', '0000000000000000', '', 'Not hex'] as const

const heartbeatOf = (count: number, held: CacheState['held'], weight = 1): Heartbeat =>
  heartbeatWith({
    incarnation: 7,
    count,
    weight,
    wallMs: 1000 + count,
    timeMs: 2000 + count,
    caches: { prices: cacheStateWith({ shards: 4, groups: 2, replicas: 2, held }) }
  })
const QUIET: CacheState['held'] = [[0, 1, ROOTS[0], ROOTS[2], 'ready'], [1, 0, ROOTS[1], ROOTS[2],
  'ready']]

/** As it arrives. */
function written (writer: HeartbeatWriter, heartbeat: Heartbeat, isWhole = false): unknown[] {
  const compact = writer.write(
    heartbeat,
    isWhole,
    heartbeat.count * HEARTBEAT_MS,
    SPAN_HEARTBEATS * HEARTBEAT_MS
  )
  return decodeCbor(Buffer.from(encodeCbor(encodeHeartbeat(compact)))) as unknown[]
}

/** A writer whose next heartbeat, the 21st, is partial; and a reader that has all before it. */
function inStep (bounds = limits) {
  const [writer, reader] = [new HeartbeatWriter(), new HeartbeatReader(bounds)]
  for (let count = 1; count <= 20; count++) {
    reader.read('a', written(writer, heartbeatOf(count, QUIET)), 0)
  }
  return { writer, reader }
}

/** Few values, so that many change back; now and then a group or a field comes or goes. */
function nextHeartbeat (random: SimRandom, last: Heartbeat): Heartbeat {
  const drawn = (
    group: number
  ): CacheState['held'][number] => [group, random.pick([0, 1, 2 ** 40]), random.pick(ROOTS),
    random.pick(ROOTS), random.pick(PHASES)]
  const before = last.caches['prices']?.held ?? []
  const held = random.chance(0.01)
    ? [0, 1, 200, 1023].filter(() => random.chance(0.7)).map(drawn)
    : before.map(said => random.chance(0.05) ? drawn(said[0]) : said)
  const heartbeat = heartbeatOf(
    last.count + 1,
    held,
    random.chance(0.05) ? random.int(0, 1) : last.weight
  )
  const hears = random.chance(0.9) ? last.hears : Buffer.from([0, random.int(0, 2)])
  if (random.chance(0.01) === (last.zone !== undefined)) return { ...heartbeat, hears }
  return { ...heartbeat, hears, zone: random.chance(0.9) && last.zone || random.pick(['x', 'y']) }
}

test('whatever is lost, late or doubled, a heartbeat is read as it was said (SPEC R35)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const [writer, reader] = [new HeartbeatWriter(), new HeartbeatReader(limits)]
  const sent: Array<readonly [Heartbeat, unknown[]]> = []
  const outcomes = new Set<string>()
  let [heartbeat, lastRead, cutUntil] = [heartbeatOf(0, QUIET), -Infinity, 0]
  while (heartbeat.count < 5000) {
    heartbeat = nextHeartbeat(random, heartbeat)
    sent.push([heartbeat, written(writer, heartbeat, random.chance(0.05))])
    if (random.chance(0.02)) cutUntil = heartbeat.count + random.int(1, 4 * SPAN_HEARTBEATS)
    if (heartbeat.count < cutUntil || random.chance(0.2)) continue
    const [said, value] = random.pick(sent.slice(random.chance(0.7) ? -1 : -20))
    const reading = reader.read('a', value, 0)
    outcomes.add(`${value[2] === 0 ? 'whole' : 'partial'} ${reading.is}`)
    if (reading.is === 'unread') t.true(said.count - lastRead > SPAN_HEARTBEATS, `at ${said.count}`)
    if (reading.is !== 'read') continue
    t.deepEqual(reading.heartbeat, said)
    lastRead = Math.max(lastRead, said.count)
  }
  t.deepEqual([...outcomes].sort(), ['partial late', 'partial read', 'partial unread',
    'whole read'])
})

test('a partial heartbeat fits no base of another name or incarnation (SPEC R35)', t => {
  const { writer, reader } = inStep()
  const value = written(writer, heartbeatOf(21, QUIET))
  t.deepEqual(reader.read('b', value, 0), { is: 'unread', incarnation: 7 })
  t.deepEqual(reader.read('a', [8, ...value.slice(1)], 0), { is: 'unread', incarnation: 8 })
  t.is(reader.read('a', value, 0).is, 'read')
})

test('the bytes of a whole and of a partial heartbeat stay as they are (SPEC R35)', t => {
  const { writer } = inStep()
  const hex = (value: unknown): string => Buffer.from(encodeCbor(value)).toString('hex')
  const held: CacheState['held'] = [[0, 1, ROOTS[0], ROOTS[2], 'ready'], [1, 300, '', ROOTS[2],
    'stale']]
  t.is(hex(written(writer, heartbeatOf(21, QUIET))), '870715091903fd1907e58080')
  t.is(
    hex(written(writer, heartbeatOf(22, held))),
    '870716091903fe1907e68081836670726963657380450112ac0200'
  )
  t.is(
    hex(written(writer, heartbeatOf(23, held), true)),
    '870717001903ff1907e7858200008202f48203408206018207a26b6865617274626561744d731901f4706661' +
      '696c75726554696d656f75744d73190bb8818366707269636573868200048201028202028203a36269646573' +
      '746f72656764757261626c65f4686f70656e65644d73008204f48205f558200029010123456789abcdef0000' +
      '0000000000000132ac02000000000000000000'
  )
})

test('a field and an element of a later release are left out', t => {
  const { writer, reader } = inStep()
  const value = written(writer, heartbeatOf(21, QUIET))
  value[5] = [[99, 'new']]
  t.deepEqual(reader.read('a', [...value, 'more'], 0), {
    is: 'read',
    heartbeat: heartbeatOf(21, QUIET)
  })
})

test('a partial heartbeat that no node writes is refused, and its base stays', t => {
  const { writer, reader } = inStep()
  const value = written(writer, heartbeatOf(21, QUIET))
  const ofPrices = (...bytes: number[]) => [['prices', [], Buffer.from(bytes)]]
  const spoiled: ReadonlyArray<readonly [what: string, at: number, value: unknown]> = [
    ['since is not before it', 2, 21],
    ['a weight is a text', 5, [[6, 'heavy']]],
    ['a cache is not in the base', 6, [['constructor', [], Buffer.alloc(0)]]],
    ['a field of a cache is a text', 6, [['prices', [[0, 'many']], Buffer.alloc(0)]]],
    ['a group is not in the base', 6, ofPrices(2, 1, 0)],
    ['a group has no phase', 6, ofPrices(0, 5, 0)],
    ['a root has no form', 6, ofPrices(0, 1 | 3 << 3, 0)],
    ['a root ends early', 6, ofPrices(0, 1 | 1 << 3, 0, 1, 2)]
  ]
  for (const [what, at, other] of spoiled) {
    t.is(reader.read('a', value.map((it, i) => i === at ? other : it), 0).is, 'refused', what)
  }
  t.deepEqual(reader.read('a', value, 0), { is: 'read', heartbeat: heartbeatOf(21, QUIET) })
})

test('bases are bounded, and those of silent incarnations that are no members are forgotten', t => {
  const { writer, reader } = inStep(limitsWith({ maxMembers: 1, maxHeartbeatBases: 2 }))
  for (const id of ['b', 'c']) {
    t.is(reader.read(id, encodeWhole(heartbeatOf(20, QUIET)), 0).is, 'read')
  }
  const outcomes = (count: number): string[] => {
    const value = written(writer, heartbeatOf(count, QUIET))
    return ['a', 'b', 'c'].map(id => reader.read(id, value, 0).is)
  }
  t.deepEqual(outcomes(21), ['read', 'read', 'unread'])
  reader.forget(1, new Map([['a', { id: 'a', incarnation: 7 }]]))
  t.deepEqual(outcomes(22), ['read', 'unread', 'unread'])
})
