/**
 * An AsyncMap beside lookups by MGET, and a Source with a checkpoint each second. One node or one
 * Redis, one writer of 20,000 records a second and one reader each have a process.
 */
import { TaskProcess, programBeside } from '../../../cli/demo/cold/task-process.js'
import { atLeast, atMost, median } from '../../measure.js'
import type { GroupScene } from '../group-scenes.js'
import type { Figures } from '../trials.js'
import type { ConnectorTasks, LookedUp } from './connector-process.js'

const WRITES_PER_SECOND = 20_000
/** Ten times what a task of the original system reads. */
const LEAST_READ_PER_SECOND = 10_000
const PACED_PER_SECOND = 10_000
const SYSTEMS: readonly LookedUp[] = ['millpond', 'redis']

type ConnectorParty = TaskProcess<ConnectorTasks>

function scene (
  name: string,
  play: (
    writer: ConnectorParty,
    reader: ConnectorParty,
    quick: boolean
  ) => ReturnType<GroupScene['play']>
): GroupScene {
  const start = (): ConnectorParty =>
    new TaskProcess(programBeside(import.meta.url, 'connector-process'), { name })
  return {
    name,
    needsRedis: true,
    async play (servers, quick, redisPort) {
      const [node, writer, reader] = [start(), start(), start()]
      try {
        await node.ask('node', servers)
        for (const party of [writer, reader]) {
          await party.ask('connect', servers, redisPort, quick ? 1000 : 100_000)
        }
        for (const system of SYSTEMS) await writer.ask('load', system)
        return await play(writer, reader, quick)
      } finally {
        for (const party of [writer, reader, node]) await party.kill()
      }
    }
  }
}

const lookups = scene('connector lookups', async (writer, reader, quick) => {
  const sides = [PACED_PER_SECOND, null].flatMap(pace =>
    SYSTEMS.map(system => ({ pace, system, rounds: [] as Figures[] }))
  )
  for (let round = 0; round < (quick ? 1 : 5); round++) {
    for (const { pace, system, rounds } of sides) {
      await writer.ask('beginWriting', system, WRITES_PER_SECOND)
      const figures = await reader.ask('lookUp', system, pace, quick ? 100 : 3000)
      rounds.push({ ...figures, changesPerSecond: await writer.ask('endWriting') })
    }
  }
  const figures = sides.map(({ pace, system, rounds }) => {
    const of = (column: keyof Figures): number => median(rounds.map(it => it[column] ?? NaN))
    const name = `connector lookups: ${system}, ${pace === null ? 'all it takes' : `${pace}/s`}`
    const [perSecond, changesPerSecond] = [of('perSecond'), of('changesPerSecond')]
    return {
      name,
      perSecond,
      changesPerSecond,
      p50Ms: of('p50Ms'),
      p95Ms: of('p95Ms'),
      p99Ms: of('p99Ms')
    }
  })
  const { name = '', p95Ms = NaN, changesPerSecond = NaN } = figures[0] ?? {}
  const targets = [
    atMost(`${name}: p95Ms`, p95Ms, 3),
    atLeast(`${name}: writes/s beside it`, changesPerSecond, WRITES_PER_SECOND * 0.99)
  ]
  return { figures, targets }
})

const source = scene('connector source', async (writer, reader, quick) => {
  const rounds: number[] = []
  await writer.ask('beginWriting', 'millpond', WRITES_PER_SECOND)
  for (let round = 0; round < (quick ? 1 : 3); round++) {
    rounds.push(await reader.ask('read', `g${round}`, quick ? 1500 : 5000))
  }
  const [perSecond, changesPerSecond] = [median(rounds), await writer.ask('endWriting')]
  const name = 'connector source: all records, then the writes'
  return {
    figures: [{ name, perSecond, changesPerSecond }],
    targets: [atLeast(`${name}, records/s`, perSecond, LEAST_READ_PER_SECOND)]
  }
})

export const CONNECTOR_SCENES: readonly GroupScene[] = [lookups, source]
