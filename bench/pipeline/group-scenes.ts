/** Consumer groups over two nodes: the speed of four members, and the time of a rebalance. */
import { setTimeout as sleep } from 'node:timers/promises'
import { TaskProcess, programBeside } from '../../cli/demo/cold/task-process.js'
import { atMost, median, type Target } from '../measure.js'
import type { GroupPlace, GroupTasks } from './group-process.js'
import { slowDay } from './slow-day.js'
import type { Figures } from './trials.js'

const RECORDS = 400_000
const ROUNDS = 3
/** A database that takes so long for a batch of 500. */
const WORK_MS = 10

type GroupParty = TaskProcess<GroupTasks>

export interface GroupScene {
  readonly name: string
  /** It runs only when it is named. */
  readonly isLong?: boolean
  readonly needsRedis?: boolean
  readonly play: (servers: string, quick: boolean, redisPort: number) => Promise<{
    readonly figures: Array<Figures & { readonly name: string }>,
    readonly targets: Target[]
  }>
}

/** @param play is given a node, and makes clients. All processes are killed in the end */
async function withNodes<T> (
  place: GroupPlace,
  shards: number,
  play: (node: GroupParty, client: () => Promise<GroupParty>) => Promise<T>
): Promise<T> {
  const all: GroupParty[] = []
  const start = (): GroupParty => {
    all.unshift(new TaskProcess(programBeside(import.meta.url, 'group-process'), { name: 'group' }))
    return all[0] as GroupParty
  }
  try {
    const [a, b] = [start(), start()]
    await Promise.all([a.ask('node', place, 'a', shards), b.ask('node', place, 'b', shards)])
    return await play(a, async () => {
      const client = start()
      await client.ask('connect', place)
      return client
    })
  } finally {
    for (const party of all) await party.kill()
  }
}

/** From the first record on, so the wait of a new group does not count. */
async function recordsPerSecond (members: readonly GroupParty[], records: number): Promise<number> {
  let first: { readonly atMs: number, readonly read: number } | undefined
  for (;; await sleep(10)) {
    const counts = await Promise.all(members.map(member => member.ask('records')))
    const [read, atMs] = [counts.reduce((sum, count) => sum + count), performance.now()]
    if (first !== undefined && read >= records) {
      return (read - first.read) / (atMs - first.atMs) * 1e3
    }
    if (read > 0) first ??= { atMs, read }
  }
}

const speed: GroupScene['play'] = (servers, quick) =>
  withNodes({ cluster: 'speed', nats: { servers } }, 64, async (node, client) => {
    const records = quick ? 10_000 : RECORDS
    await node.ask('load', records)
    const sides = [[1, 0], [4, 0], [1, WORK_MS], [4, WORK_MS]] as const
    const rounds = sides.map((): number[] => [])
    for (let round = 0; round < (quick ? 1 : ROUNDS); round++) {
      for (const [side, [count, workMs]] of sides.entries()) {
        const members = await Promise.all(Array.from({ length: count }, client))
        await Promise.all(members.map(it => it.ask('join', `${round} ${side}`, 1, workMs)))
        rounds[side]?.push(await recordsPerSecond(members, records))
        for (const member of members) await member.kill()
      }
    }
    const figures = sides.map(([count, workMs], side) => ({
      name: `group speed: ${count} of them, ${workMs} ms of work for a batch`,
      perSecond: median(rounds[side] ?? [])
    }))
    return { figures, targets: [] }
  })

/** It ends when the new member has the cursors of its shards. */
function rebalance (shards: number): GroupScene {
  const name = `group rebalance, ${shards} shards`
  const play: GroupScene['play'] = servers =>
    withNodes({ cluster: `moves${shards}`, nats: { servers } }, shards, async (node, client) => {
      await node.ask('load', shards * 2)
      const members = await client()
      await members.ask('join', 'g', 10, 0)
      await members.ask('settled', shards)
      await sleep(5000) // their commits are replicated
      const [before, fromMs] = [await members.ask('settled', shards), performance.now()]
      await members.ask('join', 'g', 1, 0)
      const { lost } = await members.ask('settled', shards)
      const tookMs = performance.now() - fromMs
      const targets = [
        atMost(`${name}: 10 to 11 members, ms`, tookMs, 1000),
        atMost(`${name}: shards moved / ideal`, (lost - before.lost) / (shards / 11), 1.1)
      ]
      return { figures: [{ name, p50Ms: tookMs }], targets }
    })
  return { name, play }
}

export const GROUP_SCENES: readonly GroupScene[] = [
  { name: 'group speed', play: speed },
  ...[64, 10_000, 30_000].map(rebalance),
  {
    name: 'slow day',
    isLong: true,
    play: async (_, quick) => ({ figures: [], targets: await slowDay('slow day', quick) })
  }
]
