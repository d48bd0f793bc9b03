/**
 * Faults of nodes: processes that die, stall or are slow, membership changes, wrong clocks, and
 * failing disks.
 */
import { existsSync } from 'node:fs'
import { cp, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { runAllStepsConcurrently } from '../../engine/async/concurrency.js'
import { messageOf } from '../../engine/base/thrown.js'
import { CHAOS_CACHE, type Cluster } from './cluster.js'
import { anyNode, writeBallast, type Fault } from './faults-common.js'
import { LAG_MS } from './oracle.js'
import type { ScenarioContext } from './runner.js'

export const processFaults: readonly Fault[] = [
  {
    name: 'node-killed',
    shows: 'a killed node loses nothing that its write concern guarantees',
    run: async context => {
      const name = anyNode(context)
      await context.cluster.kill(name)
      await context.sleep(context.chance.between(0, 6000))
      await context.cluster.startNode(name)
    }
  },
  {
    name: 'node-stopped',
    shows: 'a node that shuts down cleanly hands over its data first, and no call is refused',
    refusesNothing: true,
    run: async context => {
      const { cluster, sleep, chance } = context
      const name = anyNode(context)
      await cluster.stop(name)
      await sleep(chance.between(0, 2000))
      await cluster.startNode(name)
    }
  },
  {
    name: 'node-still-briefly',
    shows: 'a node that is paused for less than the failure timeout only delays calls',
    refusesNothing: true,
    run: async context => {
      const name = anyNode(context)
      context.cluster.signal(name, 'SIGSTOP')
      await context.sleep(context.chance.between(300, 2000))
      context.cluster.signal(name, 'SIGCONT')
    }
  },
  {
    name: 'node-still-for-long',
    shows: 'a node that resumes after it was declared down does not answer from outdated data',
    run: async context => {
      const name = anyNode(context)
      context.cluster.signal(name, 'SIGSTOP')
      await context.sleep(context.chance.between(4000, 8000))
      context.cluster.signal(name, 'SIGCONT')
    }
  },
  {
    name: 'program-stalls',
    shows: 'a program that blocks its event loop for seconds only delays others',
    run: async context => {
      const name = anyNode(context)
      context.cluster.programs.stall(name, 4000)
      await context.sleep(4000)
      context.cluster.onFault(`${name} resumes`, 'mend')
      await context.sleep(2000)
    }
  },
  {
    name: 'node-slow',
    shows: 'a node that gets a tenth of a processor has no call refused',
    refusesNothing: true,
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
      const child = cluster.nodes.get(name)?.child
      cluster.onFault(`${name} is slow`)
      for (let turn = 0; turn < 50; turn++) {
        child?.kill('SIGSTOP')
        await sleep(90)
        child?.kill('SIGCONT')
        await sleep(10)
      }
      cluster.onFault(`${name} is as fast as before`, 'mend')
    }
  },
  {
    name: 'node-suspended',
    shows: 'a machine that resumes from suspend accounts for the time that has passed',
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
      cluster.programs.suspend(name, 5000)
      await sleep(5000)
      cluster.onFault(`${name} resumes`, 'mend')
      await sleep(2000)
    }
  },
  {
    name: 'start-slow',
    shows: 'a node that starts slowly delays no calls, and is not ready too early',
    run: async context => {
      const name = anyNode(context)
      await context.cluster.kill(name)
      await context.cluster.startNode(name, 1, { slowMs: 10_000 })
    }
  },
  {
    name: 'memory-taken',
    shows: 'a node keeps working when its program uses a lot of memory',
    refusesNothing: true,
    run: async context => {
      const name = anyNode(context)
      context.cluster.programs.burden(name, 500)
      await context.cluster.programs.waitForCommands(name)
      await context.sleep(4000)
      context.cluster.programs.burden(name, 0)
    }
  },
  {
    name: 'all-killed',
    shows: 'after all nodes were killed, the first one back waits for data that it may lack',
    run: async ({ cluster, sleep, chance }) => {
      const names = [...cluster.nodes.keys()].sort()
      await Promise.all(names.map(name => cluster.kill(name)))
      const first = chance.pick(names)
      // The first node reports ready only once the others are back.
      await runAllStepsConcurrently([() => cluster.startNode(first), async () => {
        await sleep(chance.between(0, 5000))
        await cluster.startMissing()
      }])
    }
  }
]

/* Nodes that operators add, remove and restart. */

/** Allows for the handover that a replaced process makes before it exits. */
const GIVES_WAY_MS = 30_000

export const memberFaults: readonly Fault[] = [
  {
    name: 'nodes-rolled',
    shows: 'a rolling restart of all nodes loses nothing',
    run: async ({ cluster }) => {
      for (const name of [...cluster.nodes.keys()].sort()) {
        await cluster.stop(name)
        await cluster.startNode(name)
      }
    }
  },
  {
    name: 'nodes-scaled',
    shows: 'adding two nodes and removing two moves placement groups, and loses nothing',
    run: async ({ cluster, sleep }) => {
      const more = ['more-1', 'more-2']
      await Promise.all(more.map(name => cluster.startNode(name)))
      await sleep(2000)
      await Promise.all(more.map(name => cluster.stop(name)))
    }
  },
  {
    name: 'join-in-outage',
    shows: 'a node that joins while another is down gets all data of the others',
    needsWholeCluster: true,
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
      await cluster.kill(name)
      await cluster.startNode('newcomer')
      await sleep(1000)
      await cluster.startNode(name)
      await cluster.stop('newcomer')
    }
  },
  {
    name: 'name-taken',
    shows: 'of two processes with the same name, the earlier one hands over its data and exits',
    needsWholeCluster: true,
    run: async context => {
      const { cluster, sleep, expect, truth } = context
      const name = anyNode(context)
      cluster.signal(name, 'SIGSTOP')
      await sleep(4000)
      const first = cluster.leaveOut(name)
      await cluster.startNode(name, 1, { folder: `disk ${truth.nowMs} of ${name}` })
      first.child.kill('SIGCONT')
      const ended = await Promise.race([first.ended, sleep(GIVES_WAY_MS)])
      if (ended === undefined) await first.end('SIGKILL')
      const how = ended === undefined ? 'goes on' : `ends with status ${ended.status}`
      expect(ended?.status === 3, `the earlier process ends with status 3; it ${how}`)
      await cluster.stop(name) // it hands over what it has on the other disk
      await cluster.startNode(name)
    }
  }
]

/* Wall clocks that are wrong. */

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** libfaketime reads its offset every 2 s. */
const STEP_MS = 2200

/** Sets a clock and verifies the offset, because a fault without an effect would prove nothing. */
async function setFor (
  context: ScenarioContext,
  name: string,
  aheadMs: number,
  forMs: number
): Promise<void> {
  const { cluster: { programs, nodes }, truth, sleep, expect } = context
  const countsForAll = aheadMs < 0 && nodes.size <= 2 // SPEC T3
  if (countsForAll) truth.slowTimeUntilMs = Infinity
  programs.setClock(name, aheadMs)
  await sleep(forMs)
  expect(await programs.isAhead(name, aheadMs), `the clock of ${name} is ${aheadMs} ms ahead`)
  if (countsForAll) truth.slowTimeUntilMs = truth.nowMs + STEP_MS + LAG_MS
}

async function wrongFor (context: ScenarioContext, aheadMs: number): Promise<void> {
  const name = anyNode(context)
  await setFor(context, name, aheadMs, 5000)
  context.cluster.programs.setClock(name, 0)
}

export const clockFaults: readonly Fault[] = [
  {
    name: 'clock-ahead',
    shows: 'a node whose clock is an hour ahead does not affect the time of the others',
    setsClocks: true,
    refusesNothing: true,
    run: context => wrongFor(context, HOUR_MS)
  },
  {
    name: 'clock-behind',
    shows: 'a node whose clock is behind refuses no valid write',
    setsClocks: true,
    refusesNothing: true,
    // With two nodes the slower clock counts, and it may be at most a minute behind (SPEC T4).
    run: context =>
      wrongFor(context, context.cluster.nodes.size > 2 ? -2 * MINUTE_MS : -MINUTE_MS / 2)
  },
  {
    name: 'clock-jumps',
    shows: 'a clock that jumps back and forth never makes a version go back',
    setsClocks: true,
    run: async context => {
      const name = anyNode(context)
      for (const aheadMs of [30_000, -30_000, 24 * HOUR_MS, 0]) {
        await setFor(context, name, aheadMs, STEP_MS)
      }
    }
  }
]

/*
 * Disks that are full, lost, damaged, or restored from an older copy. Here the other replicas would
 * mask a node that confirms what it has not stored. The scripted scenarios take those replicas
 * away.
 */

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
function expectFailureLogged (
  { cluster, expect }: ScenarioContext,
  name: string,
  before: number
): void {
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
