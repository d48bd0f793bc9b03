/** The turns benchmark takes the collector and the run queue off a turn, each of them once. */
import { spawnSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { collectorWorkOf, ownMsOf, readTrace, traceFlags,
  type V8TraceEvent } from '../../bench/turns/collector-trace.js'
import { now } from '../../bench/turns/turn-meter.js'

const LOOP: V8TraceEvent = { tid: 1, ts: 0, args: { name: 'JavaScriptMainThread' } }
const TURN = { fromMs: 100, toMs: 200, queuedMs: 0, asleepMs: 0 }

function event (tid: number, fromMs: number, toMs: number, cpuMs = toMs - fromMs): V8TraceEvent {
  return { tid, ts: fromMs * 1000, dur: (toMs - fromMs) * 1000, tdur: cpuMs * 1000 }
}

test('a collection counts once, as far as it lies in the turn and in its thread', t => {
  const phase = event(1, 110, 120)
  const work = collectorWorkOf([phase, event(1, 110, 140), event(2, 100, 200), event(1, 190, 250),
    LOOP])
  t.is(ownMsOf(TURN, work), 60)
})

test('time in the run queue is taken off once, also where the collector was queued', t => {
  t.is(ownMsOf({ ...TURN, queuedMs: 30 }, []), 70)
  t.is(ownMsOf({ ...TURN, queuedMs: 30 }, collectorWorkOf([LOOP, event(1, 100, 140, 20)])), 50)
})

test('the trace of a process has its collections, at the times of the meter', async t => {
  const dir = await mkdtemp(join(tmpdir(), 'millpond-trace-'))
  t.teardown(() => rm(dir, { recursive: true, force: true }))
  const fromMs = now()
  spawnSync(process.execPath, [...traceFlags(dir), '--expose-gc', '-e', 'gc()'])
  const toMs = now()
  const work = collectorWorkOf(await readTrace(dir))
  t.not(work.length, 0)
  t.true(work.every(piece => piece.fromMs > fromMs && piece.toMs < toMs))
})
