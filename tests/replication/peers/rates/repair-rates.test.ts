/** The accounts of peers and zones, and whose turn it is. All times are virtual. */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { RepairRateLimiter, repairRateLimiterOf, type RatedPeer, type RatedRequest,
  type RepairRateSettings } from '../../../../replication/peers/repair-rate-limiter.js'
import { VirtualTime } from '../../../support/virtual-time.js'

const RATE = 100_000
const SECONDS = 20
const west = (id: string): RatedPeer => ({ id, otherZone: 'west' })

function ratesWith (settings: RepairRateSettings, maxRepairWaiters = 100) {
  const time = new VirtualTime(1)
  const context = { ports: time.ports('a'), limits: { ...limits, maxRepairWaiters } }
  const rates = new RepairRateLimiter(context, settings)
  const got: Record<string, number> = {}
  /** Asks again and again, for answers of 10,000 bytes. */
  const fetch = async (peer: RatedPeer, answerBytes = 10_000): Promise<void> => {
    for (let asked = 0; asked < 10_000; asked++) {
      const turn = await rates.turn({ peer, bytes: 10_000, state: () => 'waits' })
      got[peer.id] = (got[peer.id] ?? 0) + answerBytes
      if (typeof turn === 'function') turn(answerBytes)
    }
  }
  /** The bytes of each peer in SECONDS, in tenths of what the rate allows. */
  const tenths = async (): Promise<Record<string, number>> => {
    await time.advance(SECONDS * 1000)
    return Object.fromEntries(
      Object.entries(got).map(([id, bytes]) => [id, Math.round(bytes * 10 / RATE / SECONDS)])
    )
  }
  return { time, context, rates, fetch, tenths }
}

test('without settings nothing is limited (SPEC R42)', t => {
  const { context } = ratesWith({})
  t.deepEqual(
    [repairRateLimiterOf(context), repairRateLimiterOf(context, {})],
    [undefined, undefined]
  )
})

test('each peer has the rate, whatever its answers turn out to be (SPEC R42)', async t => {
  const { fetch, tenths } = ratesWith({ peerBytesPerSecond: RATE })
  void fetch(west('as asked'))
  void fetch(west('smaller'), 1000)
  void fetch(west('larger'), 70_000)
  t.deepEqual(await tenths(), { 'as asked': 10, smaller: 10, larger: 10 })
})

test('the peers of a zone share evenly, however many requests one has (SPEC R42)', async t => {
  const { fetch, tenths } = ratesWith({ zoneBytesPerSecond: RATE })
  for (let i = 0; i < 8; i++) void fetch(west('greedy'))
  void fetch(west('modest'))
  void fetch({ id: 'elsewhere', otherZone: 'east' })
  t.deepEqual(await tenths(), { greedy: 5, modest: 5, elsewhere: 10 })
})

test('both limits hold at once, and the own zone has none (SPEC R42)', async t => {
  const { fetch, tenths } = ratesWith({ peerBytesPerSecond: RATE, zoneBytesPerSecond: 1.5 * RATE })
  for (const id of ['w1', 'w2', 'w3']) void fetch(west(id))
  void fetch({ id: 'east', otherZone: 'east' })
  for (const id of ['near1', 'near2']) void fetch({ id, otherZone: undefined })
  t.deepEqual(await tenths(), { w1: 5, w2: 5, w3: 5, east: 10, near1: 10, near2: 10 })
})

test('a rest saves nothing up (SPEC R42)', async t => {
  const { time, rates, fetch, tenths } = ratesWith({ peerBytesPerSecond: RATE })
  await rates.turn({ peer: west('b'), bytes: 1, state: () => 'waits' })
  await time.advance(60_000)
  void fetch(west('b'))
  t.deepEqual(await tenths(), { b: 10 })
})

test('a request behind a long debt goes once it is urgent, or ends (SPEC R43)', async t => {
  const { time, rates } = ratesWith({ peerBytesPerSecond: RATE }, 2)
  const ask = (state: RatedRequest['state']) =>
    rates.turn({ peer: west('b'), bytes: 1000 * RATE, state })
  await ask(() => 'waits')
  let isLater = false
  const turns: unknown[] = []
  for (const later of ['urgent', 'ended'] as const) {
    void ask(() => isLater ? later : 'waits').then(turn => turns.push(turn))
  }
  await t.throwsAsync(ask(() => 'waits'), { message: /2 requests are already waiting/ })
  await time.advance(5000)
  t.deepEqual(turns, [])
  isLater = true
  await time.advance(200)
  t.deepEqual(turns, ['urgent', 'ended'])
})
