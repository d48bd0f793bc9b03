/**
 * Is loaded into a `millpond node` before the command. It measures the stalls of the event loop in
 * each phase, and profiles the main thread if its URL names a folder in `profile`.
 *
 * It takes the requests `begin` and `end <name of the profile>`, as `answerOf` sends them.
 */
import { writeFileSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { isMainThread } from 'node:worker_threads'
import { lengthMs, now, TurnMeter } from '../turns/turn-meter.js'

export interface Stalls {
  readonly stallMs: number
  /** Without the time in which other threads and processes had the processors. */
  readonly ownStallMs: number
}

const CHECK_EVERY_MS = 5
/** Shorter stalls are reported as 0, so that the meter keeps little in a run of hours. */
const LEAST_STALL_MS = 10

async function serve (folder: string | null): Promise<void> {
  const meter = new TurnMeter(CHECK_EVERY_MS, LEAST_STALL_MS)
  const session = folder === null ? undefined : new Session()
  session?.connect()
  await session?.post('Profiler.enable')
  let fromMs = now()

  async function begin (): Promise<null> {
    await session?.post('Profiler.start')
    await sleep(2 * CHECK_EVERY_MS) // starting the profiler is a stall too
    fromMs = now()
    return null
  }

  async function end (name: string): Promise<Stalls> {
    await sleep(2 * CHECK_EVERY_MS) // the meter has yet to see a stall that has just ended
    const turns = meter.turnsIn({ fromMs, toMs: now() })
    const stopped = await session?.post('Profiler.stop')
    if (folder !== null) {
      writeFileSync(join(folder, `${name}.cpuprofile`), JSON.stringify(stopped?.profile))
    }
    return {
      stallMs: turns.reduce((most, turn) => Math.max(most, lengthMs(turn)), 0),
      ownStallMs: turns.reduce((most, turn) => Math.max(most, lengthMs(turn) - turn.queuedMs), 0)
    }
  }

  for await (const request of createInterface(process.stdin)) {
    const [, name] = request.split(' ')
    console.log(request, JSON.stringify(await (name === undefined ? begin() : end(name))))
  }
  process.exit(1) // the benchmark was killed
}

// The thread of the store inherits the flag that loads this module.
if (isMainThread) void serve(new URL(import.meta.url).searchParams.get('profile'))
