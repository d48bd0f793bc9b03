/** The ways in which a side is measured. Each is one round, on an empty place. */
import { setTimeout as sleep } from 'node:timers/promises'
import { quantile } from '../measure.js'
import { lengthMs } from '../turns/turn-meter.js'
import type { Load } from './events.js'
import type { Rig } from './rig.js'
import type { Writing } from './system.js'

export interface Figures {
  /** Puts, records or gets. */
  readonly perSecond?: number
  readonly changesPerSecond?: number
  /** Writes that reached an owner. */
  readonly entries?: number
  /** Changes that a consumer had yet to read when the last put was taken. */
  readonly waiting?: number
  /** CPU for each put. That of nodes is their sum, and includes the stores' work afterwards. */
  readonly nodeUs?: number
  readonly writerUs?: number
  /** The longest of any node. */
  readonly turnMs?: number
  /** The same, less the time in which other threads had the processors. */
  readonly ownTurnMs?: number
  readonly p50Ms?: number
  readonly p95Ms?: number
  readonly p99Ms?: number
}

export type Trial = (rig: Rig, load: Load) => Promise<Figures>

/** For the last flush and its commit. */
const AFTERWARDS_MS = 200

export const written = (how: Writing): Trial => async ({ servers, writer, place }, load) => {
  const { puts } = load
  await Promise.all([...servers, writer].map(party => party.ask('beginCosts')))
  const perSecond = puts * 1000 / lengthMs(await writer.ask('write', how))
  const writerUs = (await writer.ask('costs')).cpuUs / puts
  await sleep(AFTERWARDS_MS)
  const costs = await Promise.all(servers.map(server => server.ask('costs')))
  if (place.system !== 'millpond') return { perSecond, writerUs }
  await writer.ask('readBack', load)
  const nodeUs = costs.reduce((sum, { cpuUs }) => sum + cpuUs, 0) / puts
  const taken = await Promise.all(servers.map(server => server.ask('entries')))
  const turnMs = Math.max(...costs.map(cost => cost.turnMs))
  const ownTurnMs = Math.max(...costs.map(cost => cost.ownTurnMs))
  return { perSecond, writerUs, nodeUs, turnMs, ownTurnMs, entries: taken.reduce((a, b) => a + b) }
}

/** From the first put to the last call of the handler. */
export const delivered: Trial = async ({ writer, reader }, load) => {
  await reader.ask('follow', load, false)
  const { fromMs } = await writer.ask('write', {})
  const { endMs, changes } = await reader.ask('arrived')
  const seconds = (endMs - fromMs) / 1000
  return { perSecond: load.puts / seconds, changesPerSecond: changes / seconds }
}

export const slowConsumer: Trial = async ({ writer, reader }, load) => {
  await reader.ask('follow', load, false, 1000)
  const perSecond = load.puts * 1000 / lengthMs(await writer.ask('write', {}))
  const before = await reader.ask('changes')
  return { perSecond, waiting: (await reader.ask('arrived')).changes - before }
}

export const firstLoad: Trial = async (rig, load) => {
  await fill(rig)
  const fromMs = await rig.reader.ask('follow', load, false)
  const { endMs } = await rig.reader.ask('arrived')
  return { perSecond: load.live / load.feeds * 1000 / (endMs - fromMs) }
}

export const manyGets: Trial = async (rig, { live, feeds }) => {
  await fill(rig)
  return { perSecond: live / feeds * 1000 / await rig.reader.ask('getMany', live / feeds) }
}

const PUTS_PER_SECOND_BESIDE_GETS = 20_000

export const serialGets = (isBesidePuts: boolean): Trial => async (rig, { puts, live, feeds }) => {
  if (rig.place.system !== 'nats') await fill(rig)
  const [tookMs] = await Promise.all([
    rig.reader.ask('get', live / feeds, puts * 1000 / PUTS_PER_SECOND_BESIDE_GETS),
    isBesidePuts ? rig.writer.ask('writeAt', PUTS_PER_SECOND_BESIDE_GETS, puts) : undefined
  ])
  return quantilesOf(tookMs)
}

/** From each put to the call of the handler. */
export const latency = (perSecond: number): Trial => async ({ writer, reader }, load) => {
  await reader.ask('follow', load, true)
  const putMs = await writer.ask('writeAt', perSecond, load.puts)
  const { eachMs } = await reader.ask('arrived')
  return quantilesOf(Array.from(eachMs, (atMs, number) => atMs - (putMs[number] as number)))
}

async function fill ({ writer }: Rig): Promise<void> {
  await writer.ask('write', {})
  await sleep(AFTERWARDS_MS)
}

function quantilesOf (ms: readonly number[]): Figures {
  return { p50Ms: quantile(ms, 0.5), p95Ms: quantile(ms, 0.95), p99Ms: quantile(ms, 0.99) }
}
