/**
 * Disks that are full, lost, damaged, or restored from an older copy. Here the other replicas would
 * mask a node that confirms what it has not stored. The scripted scenarios take those replicas
 * away.
 */
import { existsSync } from 'node:fs'
import { cp, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { CHAOS_CACHE, type Cluster } from '../machines/cluster.js'
import type { ScenarioContext } from '../scenario.js'
import { writeBallast } from './ballast.js'
import { anyNode, type Fault } from './fault.js'

/** Part of the error message for a node that refused to start. */
const REFUSED = 'ended with 2 '
const COMMIT_FAILED = 'store-commit-failed'
/** This many large records exceed a small disk. */
const MAX_BALLAST = 700

export const diskFaults: readonly Fault[] = [
  {
    name: 'disk-lost',
    shows: 'a node that lost its disk fetches everything from the others',
    destroysDisk: true,
    run: async context => {
      const name = anyNode(context)
      await context.cluster.kill(name)
      await context.cluster.wipe(name)
      await context.cluster.startNode(name)
    }
  },
  {
    name: 'disk-full',
    shows: 'a node whose disk was full for a while resumes storing, and nothing is lost',
    run: async context => {
      const { cluster, sleep } = context
      const name = smallDisk(cluster)
      if (name === undefined || !cluster.disks.canFill(name)) return false
      if (await cluster.outlook.holdsNothing(name)) return false
      const loggedBefore = cluster.eventsOf(name, COMMIT_FAILED)
      await cluster.disks.fill(name)
      // SQLite can keep writing into freed pages for a long time.
      const isFull = (): boolean => cluster.eventsOf(name, COMMIT_FAILED) > loggedBefore
      const deleteBallast = await writeBallast(context, MAX_BALLAST, isFull)
      await sleep(3000)
      expectFailureLogged(context, name, loggedBefore)
      await deleteBallast()
      await cluster.disks.empty(name)
      return true
    }
  },
  {
    name: 'disk-read-only',
    shows: 'a node whose disk refuses writes reports that, and nothing is lost',
    run: async context => {
      const { cluster, sleep } = context
      const name = smallDisk(cluster)
      if (name === undefined || !cluster.disks.canFail(name)) return false
      if (await cluster.outlook.holdsNothing(name)) return false
      const loggedBefore = cluster.eventsOf(name, COMMIT_FAILED)
      await cluster.disks.turnReadOnly(name)
      await sleep(3000)
      expectFailureLogged(context, name, loggedBefore)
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
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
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
    run: async context => {
      const { cluster, sleep, chance } = context
      const names = [...cluster.nodes.keys()].sort()
      const isEmpty = await Promise.all(names.map(each => cluster.outlook.holdsNothing(each)))
      const name = chance.pick(names.filter((_, i) => isEmpty[i] === false))
      cluster.onFault(`the files of ${name} are removed`)
      const loggedBefore = cluster.eventsOf(name, COMMIT_FAILED)
      await removeFiles(cluster, name)
      await sleep(2000)
      expectFailureLogged(context, name, loggedBefore)
      await cluster.kill(name)
      await cluster.startNode(name)
    }
  },
  {
    name: 'file-damaged',
    shows: 'damage on a disk is detected and quarantined or refused, and never returned to a ' +
      'reader',
    destroysDisk: true,
    run: async context => {
      const { cluster, chance } = context
      const name = anyNode(context)
      await cluster.kill(name)
      await flipInStore(storeFileOf(cluster, name), chance.fraction())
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

/** @param before how many failed commits the node had logged before the fault */
function expectFailureLogged ({ cluster, expect }: ScenarioContext, name: string, before: number): void {
  expect(cluster.eventsOf(name, COMMIT_FAILED) > before, `${name} reports that it cannot store`)
}

const storeFileOf = (cluster: Cluster, name: string): string =>
  join(cluster.dataOf(name), `${CHAOS_CACHE}.sqlite`)

/** Removes the database with its companion files, because neither is usable without the other. */
async function removeFiles (cluster: Cluster, name: string): Promise<void> {
  const path = storeFileOf(cluster, name)
  for (const file of [path, `${path}-wal`, `${path}-shm`]) await rm(file, { force: true })
}

/**
 * Flips one bit at this relative position in the database and its write-ahead log, which has the
 * latest data.
 */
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
