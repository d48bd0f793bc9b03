/** Processes that end, stand still, or are slow. */
import { everyStepAtOnce } from '../../engine/base/every-step.js'
import { anyNode, type Fault } from './fault.js'

export const processFaults: readonly Fault[] = [
  {
    name: 'node-killed',
    shows: 'a killed node loses nothing that its write concern guarantees',
    run: async arena => {
      const name = anyNode(arena)
      await arena.cluster.kill(name)
      await arena.sleep(arena.chance.between(0, 6000))
      await arena.cluster.startNode(name)
    }
  },
  {
    name: 'node-stopped',
    shows: 'a node that shuts down cleanly hands over its data first, and no call is refused',
    refusesNothing: true,
    run: async arena => {
      const { cluster, sleep, chance } = arena
      const name = anyNode(arena)
      await cluster.stop(name)
      await sleep(chance.between(0, 2000))
      await cluster.startNode(name)
    }
  },
  {
    name: 'node-still-briefly',
    shows: 'a node that is paused for less than the failure timeout only delays calls',
    refusesNothing: true,
    run: async arena => {
      const name = anyNode(arena)
      arena.cluster.signal(name, 'SIGSTOP')
      await arena.sleep(arena.chance.between(300, 2000))
      arena.cluster.signal(name, 'SIGCONT')
    }
  },
  {
    name: 'node-still-for-long',
    shows: 'a node that resumes after it was declared down does not answer from outdated data',
    run: async arena => {
      const name = anyNode(arena)
      arena.cluster.signal(name, 'SIGSTOP')
      await arena.sleep(arena.chance.between(4000, 8000))
      arena.cluster.signal(name, 'SIGCONT')
    }
  },
  {
    name: 'program-stalls',
    shows: 'a program that blocks its event loop for seconds only delays others',
    run: async arena => {
      const name = anyNode(arena)
      arena.cluster.programs.stall(name, 4000)
      await arena.sleep(4000)
      arena.cluster.onFault(`${name} resumes`, 'mend')
      await arena.sleep(2000)
    }
  },
  {
    name: 'node-slow',
    shows: 'a node that gets a tenth of a processor has no call refused',
    refusesNothing: true,
    run: async arena => {
      const { cluster, sleep } = arena
      const name = anyNode(arena)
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
    run: async arena => {
      const { cluster, sleep } = arena
      const name = anyNode(arena)
      cluster.programs.suspend(name, 5000)
      await sleep(5000)
      cluster.onFault(`${name} resumes`, 'mend')
      await sleep(2000)
    }
  },
  {
    name: 'start-slow',
    shows: 'a node that starts slowly delays no calls, and is not ready too early',
    run: async arena => {
      const name = anyNode(arena)
      await arena.cluster.kill(name)
      await arena.cluster.startNode(name, 1, { slowMs: 10_000 })
    }
  },
  {
    name: 'memory-taken',
    shows: 'a node keeps working when its program uses a lot of memory',
    refusesNothing: true,
    run: async arena => {
      const name = anyNode(arena)
      arena.cluster.programs.burden(name, 500)
      await arena.cluster.programs.obeyed(name)
      await arena.sleep(4000)
      arena.cluster.programs.burden(name, 0)
    }
  },
  {
    name: 'all-killed',
    shows: 'after all nodes were killed, the first one back waits for data that it may lack',
    run: async ({ cluster, sleep, chance }) => {
      const names = [...cluster.nodes.keys()].sort()
      await Promise.all(names.map(name => cluster.kill(name)))
      const first = chance.pick(names)
      // It says that it is ready only once the others are back.
      await everyStepAtOnce([() => cluster.startNode(first), async () => {
        await sleep(chance.between(0, 5000))
        await cluster.startMissing()
      }])
    }
  }
]
