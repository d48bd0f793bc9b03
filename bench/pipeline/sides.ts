/**
 * The sides of a row, and their rounds. Millpond's loads share their processes, as the feeds of a
 * service do. Each system is warmed for the same time, and then the sides take turns.
 */
import { now } from '../turns/turn-meter.js'
import type { Load } from './events.js'
import { Rig } from './rig.js'
import type { PipelineRow } from './rows.js'
import type { Place } from './system.js'
import type { Figures, Trial } from './trials.js'

export const VARIED = [{ name: '2 feeds', feeds: 2 }, { name: '50 shapes', shapes: 50 }]
/** V8 is at the code that runs once for each message for about so long. */
const WARM_UP_MS = 10_000
const ROUNDS = 5
const QUICK_SHARE = 1 / 50

export interface SidesOptions {
  /** One small round, held against nothing. */
  readonly quick: boolean
  /** Whether 2 feeds and 50 shapes are left out. */
  readonly plain: boolean
}

export type Servers = Pick<Place, 'natsUrl' | 'redisPort'>

interface Side {
  readonly name: string
  readonly trial: Trial
  readonly load: Load
  readonly rig: Rig
}

/** @returns by the name of a side its rounds: first the plain one, last the other system */
export async function playSides (
  row: PipelineRow,
  servers: Servers,
  options: SidesOptions
): Promise<Map<string, Figures[]>> {
  const sides = sidesOf(row, servers, options)
  const rigs = new Set(sides.map(({ rig }) => rig))
  const played = new Map(sides.map(({ name }) => [name, [] as Figures[]]))
  try {
    for (const rig of options.quick ? [] : rigs) await warm(sides.filter(side => side.rig === rig))
    for (let left = options.quick ? 1 : ROUNDS; left > 0; left--) {
      for (const side of sides) played.get(side.name)?.push(await play(side))
    }
    return played
  } finally {
    for (const rig of rigs) rig.stop()
  }
}

function sidesOf (row: PipelineRow, servers: Servers, { quick, plain }: SidesOptions): Side[] {
  const { trial, puts = 100_000, replicas = 1, isLocal = false, peer } = row
  const share = quick ? QUICK_SHARE : 1
  const loadOf = (count: number): Load => (
    { puts: count * share, live: (row.live ?? count) * share, feeds: 1, shapes: 1 }
  )
  const rig = new Rig({ ...servers, system: 'millpond', replicas }, isLocal)
  const own = [{ name: 'plain' }, ...plain ? [] : VARIED]
    .map(({ name, ...varied }) => ({ name, trial, load: { ...loadOf(puts), ...varied }, rig }))
  if (peer === undefined) return own
  return [...own, {
    name: peer === 'millpond' ? 'puts of a client' : peer,
    trial: row.peerTrial ?? trial,
    load: loadOf(row.peerPuts ?? puts),
    rig: new Rig({ ...servers, system: peer, replicas: 1 }, false)
  }]
}

async function warm (sides: readonly Side[]): Promise<void> {
  for (const { rig, load } of sides) await rig.writer.ask('prepare', load)
  const endMs = now() + WARM_UP_MS
  for (let round = 0; round < sides.length || now() < endMs; round++) {
    await play(sides[round % sides.length] as Side)
  }
}

async function play ({ rig, trial, load }: Side): Promise<Figures> {
  await rig.writer.ask('prepare', load)
  return await rig.round(() => trial(rig, load))
}
