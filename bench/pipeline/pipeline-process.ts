/**
 * A server, a writer or a reader in a process of its own. It lives through all rounds of a row, so
 * its code is warm. Times are milliseconds of the machine's monotonic clock, which processes share.
 */
import { deepEqual } from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../index.js'
import { keyOf } from '../engine/records.js'
import { lengthMs, now, TurnMeter } from '../turns/turn-meter.js'
import { Arrivals, putsOf, type Load, type Put } from './events.js'
import { BATCH, type Place, type System, type Writing } from './system.js'

/** Has no factor in common with any number of keys, so reads go through all of them. */
const KEY_STEP = 997
const SAMPLE_STEP = 199
/** The writer's timer counts whole milliseconds. A longer delay counts as latency. */
const ON_TIME_MS = 2
/** A turn may begin right after a look, so this is added to each. */
const LOOK_EVERY_MS = 5

const prepared: Record<string, Put[]> = {}
let system: Required<System>
let puts: Put[] = []
let arrivals: Arrivals
let arrived: Promise<{ endMs: number, changes: number, eachMs: Float64Array }>
let cpu = process.cpuUsage()
let meter: TurnMeter | undefined
let costsFromMs = 0

async function open (place: Place, isServer: boolean): Promise<System> {
  if (place.system === 'millpond') {
    const { millpondClient, millpondNode } = await import('./millpond-system.js')
    return await (isServer ? millpondNode : millpondClient)(place)
  }
  if (place.system === 'nats' || place.system === 'jetstream') {
    const { bareNats, jetStream } = await import('./nats-systems.js')
    return await (place.system === 'nats' ? bareNats : jetStream)(place, isServer)
  }
  return await (await import('./redis-system.js')).redis(place, isServer)
}

const tasks = {
  async open (place: Place, isServer: boolean) {
    system = await open(place, isServer) as Required<System>
  },
  close: () => system.close(),
  prepare (load: Load) {
    puts = prepared[JSON.stringify(load)] ??= putsOf(load)
  },
  beginCosts () {
    cpu = process.cpuUsage()
    meter ??= new TurnMeter(LOOK_EVERY_MS)
    costsFromMs = now()
  },
  /** All threads count. */
  costs () {
    const { user, system: kernel } = process.cpuUsage(cpu)
    const turns = meter?.turnsIn({ fromMs: costsFromMs, toMs: now() }) ?? []
    return {
      cpuUs: user + kernel,
      turnMs: LOOK_EVERY_MS + Math.max(0, ...turns.map(lengthMs)),
      ownTurnMs: LOOK_EVERY_MS + Math.max(0, ...turns.map(turn => lengthMs(turn) - turn.queuedMs))
    }
  },
  async write (how: Writing) {
    const fromMs = now()
    await system.write(puts, how)
    return { fromMs, toMs: now() }
  },
  /** @throws Error where one of a sample of the last puts does not stand */
  async readBack ({ live }: Load) {
    const sample = puts.slice(-live).filter((_, i) => i % SAMPLE_STEP === 0)
    const found = await system.getMany(sample.map(([key]) => key)) as Fields[]
    sample.forEach(([, fields], i) => deepEqual({ ...found[i] }, { ...found[i], ...fields }))
  },
  /** @returns when each put was due, or called where the writer was on time */
  async writeAt (perSecond: number, count: number) {
    const eachMs = new Float64Array(count)
    const written: Array<Promise<void>> = []
    for (let sent = 0, fromMs = now(); sent < count; await sleep(1)) {
      const due = Math.min(count, Math.ceil((now() - fromMs) * perSecond / 1000))
      const calledMs = now()
      for (let i = sent; i < due; i++) {
        eachMs[i] = Math.min(calledMs, fromMs + i * 1000 / perSecond + ON_TIME_MS)
      }
      written.push(system.write(puts.slice(sent, due), {}))
      sent = due
    }
    await Promise.all(written)
    return eachMs
  },
  /** @returns when it began */
  async follow (load: Load, timesEach: boolean, ratePerSecond?: number) {
    const eachMs = new Float64Array(timesEach ? load.puts : 0)
    arrivals = new Arrivals(load, timesEach ? number => eachMs[number] = now() : undefined)
    arrived = arrivals.whole.then(() => ({ endMs: now(), changes: arrivals.changes, eachMs }))
    const fromMs = now()
    await system.follow(fields => arrivals.take(fields), ratePerSecond)
    return fromMs
  },
  arrived: () => arrived,
  changes: () => arrivals.changes,
  entries: () => system.entries(),
  /** @returns how long each took */
  async get (keys: number, forMs: number) {
    const tookMs: number[] = []
    for (const endMs = now() + forMs; now() < endMs;) {
      const key = keyOf(tookMs.length * KEY_STEP % keys)
      const fromMs = now()
      if (await system.get(key) === undefined) throw new Error(`${key} was not found`)
      tookMs.push(now() - fromMs)
    }
    return tookMs
  },
  /** @returns how long all took */
  async getMany (count: number) {
    const keys = Array.from({ length: count }, (_, i) => keyOf(i * KEY_STEP % count))
    const fromMs = now()
    for (let at = 0; at < count; at += BATCH) {
      const found = await system.getMany(keys.slice(at, at + BATCH))
      const isWhole = found.length === Math.min(BATCH, count - at) && !found.includes(undefined)
      if (!isWhole) throw new Error('a record was not found')
    }
    return now() - fromMs
  }
}
export type Tasks = typeof tasks

process.on('disconnect', () => process.exit())
process.on('SIGTERM', () => process.exit()) // so that --cpu-prof writes its file
process.on('message', ({ type, args }: { type: keyof Tasks, args: unknown[] }) => {
  const task = tasks[type] as (...given: unknown[]) => unknown
  void Promise.resolve(task(...args)).then(result => process.send?.({ result }))
})
