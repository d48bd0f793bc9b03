/** The turns benchmark takes the collector and the run queue off a turn, each of them once. */
import { execFileSync } from 'node:child_process'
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

/** @param program a module, which has `exitTraced` */
async function traceOf (program: string): Promise<V8TraceEvent[]> {
  const dir = await mkdtemp(join(tmpdir(), 'millpond-trace-'))
  const from = import.meta.resolve('../../bench/turns/collector-trace.js')
  const text = `import { exitTraced } from '${from}'; ${program}`
  try {
    const loaders = process.execArgv.filter(flag => flag !== '--single-threaded-gc')
    const flags = [...loaders, ...traceFlags(dir), '--input-type=module']
    execFileSync(process.execPath, [...flags, '-e', text])
    return await readTrace(dir)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

test('the trace of a process has its collections, at the times of the meter', async t => {
  const fromMs = now()
  const work = collectorWorkOf(await traceOf('gc(); exitTraced()'))
  const toMs = now()
  t.not(work.length, 0)
  t.true(work.every(chunk => chunk.fromMs > fromMs && chunk.toMs < toMs))
})

test('no thread sweeps while a traced process writes out its trace', async t => {
  const garbage = 'let all = Array.from({ length: 1e6 }, (_, i) => ({ i })); gc()'
  const trace = await traceOf(`${garbage}; all = all.filter(({ i }) => i % 2); gc(); exitTraced()`)
  const last = trace.filter(({ name }) => name === 'V8.GC_MC_MARK').reduce((a, b) =>
    b.ts > a.ts ? b : a
  )
  // Within the pause other threads help, and the event loop waits for them.
  const endOf = ({ ts, dur = 0 }: V8TraceEvent): number => ts + dur
  const pauseEnd = Math.max(
    ...trace.filter(({ name = '', tid }) => tid === last.tid && name.startsWith('V8.GC_MC_')).map(
      endOf
    )
  )
  const sweeps = trace.filter(({ name = '', ts }) => name.includes('SWEEP') && ts > last.ts)
  t.true(sweeps.some(({ tid }) => tid === last.tid))
  t.deepEqual(sweeps.filter(it => it.tid !== last.tid && endOf(it) > pauseEnd), [])
})
