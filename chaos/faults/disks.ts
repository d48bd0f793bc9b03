/**
 * Disks that are full, lost, damaged, or put back as they were. Other replicas cover up for a node
 * that confirms what it has not stored: the stories of chaos/scenarios/ take those away.
 */
import { existsSync } from 'node:fs'
import { cp, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { CHAOS_CACHE, type Cluster } from '../machines/cluster.js'
import type { Arena } from '../scenario.js'
import { writeBallast } from './ballast.js'
import { anyNode, type Fault } from './fault.js'

/** The status of a node that could not start. */
const REFUSED = 'ended with 2 '
const COMMIT_FAILED = 'store-commit-failed'
/** So many large records are more than a small disk holds. */
const MOST_BALLAST = 700

export const diskFaults: readonly Fault[] = [
  {
    name: 'disk-lost',
    shows: 'a node that lost its disk fetches everything from the others',
    destroysDisk: true,
    run: async arena => {
      const name = anyNode(arena)
      await arena.cluster.kill(name)
      await arena.cluster.wipe(name)
      await arena.cluster.startNode(name)
    }
  },
  {
    name: 'disk-full',
    shows: 'a node whose disk was full for a while resumes storing, and nothing is lost',
    run: async arena => {
      const { cluster, sleep } = arena
      const name = smallDisk(cluster)
      if (name === undefined || !cluster.disks.canFill(name)) return false
      if (await cluster.outlook.holdsNothing(name)) return false
      const told = cluster.eventsOf(name, COMMIT_FAILED)
      await cluster.disks.fill(name)
      // SQLite goes on for long in pages that it had freed.
      const isFull = (): boolean => cluster.eventsOf(name, COMMIT_FAILED) > told
      const deleteBallast = await writeBallast(arena, MOST_BALLAST, isFull)
      await sleep(3000)
      isTold(arena, name, told)
      await deleteBallast()
      await cluster.disks.empty(name)
      return true
    }
  },
  {
    name: 'disk-read-only',
    shows: 'a node whose disk refuses writes reports that, and nothing is lost',
    run: async arena => {
      const { cluster, sleep } = arena
      const name = smallDisk(cluster)
      if (name === undefined || !cluster.disks.canFail(name)) return false
      if (await cluster.outlook.holdsNothing(name)) return false
      const told = cluster.eventsOf(name, COMMIT_FAILED)
      await cluster.disks.turnReadOnly(name)
      await sleep(3000)
      isTold(arena, name, told)
      await cluster.kill(name)
      await cluster.disks.mend(name)
      await cluster.startNode(name)
      return true
    }
  },
  {
    name: 'power-cut',
    shows: 'a node that syncs its commits starts from its disk after a power cut, and catches up',
    run: async ({ cluster }) => {
      const name = smallDisk(cluster)
      if (name === undefined || !cluster.disks.canFail(name)) return false
      await cluster.kill(name)
      await cluster.disks.losePower(name)
      await cluster.startNode(name)
      return true
    }
  },
  {
    name: 'disk-put-back',
    shows: 'a node that gets an older copy of its disk catches up with the others',
    destroysDisk: true,
    run: async arena => {
      const { cluster, sleep } = arena
      const name = anyNode(arena)
      const data = cluster.dataOf(name)
      await cluster.stop(name)
      await cp(data, `${data}.copy`, { recursive: true })
      await cluster.startNode(name)
      await sleep(3000)
      await cluster.kill(name)
      await removeFiles(cluster, name)
      await cp(`${data}.copy`, data, { recursive: true })
      await rm(`${data}.copy`, { recursive: true })
      await cluster.startNode(name)
    }
  },
  {
    name: 'files-removed',
    shows: 'a node whose files are removed while it runs reports that, and nothing is lost',
    destroysDisk: true,
    run: async arena => {
      const { cluster, sleep, chance } = arena
      const names = [...cluster.nodes.keys()].sort()
      const isEmpty = await Promise.all(names.map(each => cluster.outlook.holdsNothing(each)))
      const name = chance.pick(names.filter((_, i) => isEmpty[i] === false))
      cluster.onFault(`the files of ${name} are removed`)
      const told = cluster.eventsOf(name, COMMIT_FAILED)
      await removeFiles(cluster, name)
      await sleep(2000)
      isTold(arena, name, told)
      await cluster.kill(name)
      await cluster.startNode(name)
    }
  },
  {
    name: 'file-damaged',
    shows: 'damage on a disk is detected and quarantined or refused, and never returned to a ' +
      'reader',
    destroysDisk: true,
    run: async arena => {
      const { cluster, chance } = arena
      const name = anyNode(arena)
      await cluster.kill(name)
      await flipInStore(fileOf(cluster, name), chance.fraction())
      try {
        await cluster.startNode(name)
      } catch (error) {
        if (!messageOf(error).includes(REFUSED)) throw error
        cluster.onFault(`${name} refuses its file`)
        await removeFiles(cluster, name)
        await cluster.startNode(name)
      }
    }
  }
]

/** A node that runs and has a disk of its own. */
function smallDisk ({ options: { smallDisks = [] }, nodes }: Cluster): string | undefined {
  return smallDisks.find(name => nodes.has(name))
}

/** @param before how often the node had told of a failed commit */
function isTold ({ cluster, expect }: Arena, name: string, before: number): void {
  expect(cluster.eventsOf(name, COMMIT_FAILED) > before, `${name} reports that it cannot store`)
}

const fileOf = (cluster: Cluster, name: string): string =>
  join(cluster.dataOf(name), `${CHAOS_CACHE}.sqlite`)

/** The database, and what SQLite keeps beside it: neither is of use without the other. */
async function removeFiles (cluster: Cluster, name: string): Promise<void> {
  const path = fileOf(cluster, name)
  for (const file of [path, `${path}-wal`, `${path}-shm`]) await rm(file, { force: true })
}

/** Turns one bit, at this share of the database and its write-ahead log, which has the latest. */
async function flipInStore (path: string, share: number): Promise<void> {
  const log = `${path}-wal`
  const { size } = await stat(path)
  const at = Math.floor((size + (existsSync(log) ? (await stat(log)).size : 0)) * share)
  await (at < size ? flip(path, at) : flip(log, at - size))
}

async function flip (path: string, at: number): Promise<void> {
  const file = await open(path, 'r+')
  try {
    const byte = Buffer.alloc(1)
    await file.read(byte, 0, 1, at)
    byte.writeUInt8(byte.readUInt8() ^ 1)
    await file.write(byte, 0, 1, at)
  } finally {
    await file.close()
  }
}
