/** Processes that end, stand still, or are slow. */
import { runAllStepsConcurrently } from '../../engine/base/every-step.js'
import { anyNode, type Fault } from './fault.js'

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
