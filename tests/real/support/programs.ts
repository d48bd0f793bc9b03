/**
 * Programs with a node inside, each a process of its own (program-process.ts). Unlike `millpond
 * node` they take any timing, and make calls themselves.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { CHAOS_CACHE, type Cluster } from '../../../verification/chaos/cluster.js'
import { CHAOS } from '../../../verification/chaos/network-nats.js'
import type { Scope } from '../../../verification/chaos/scope.js'
import type { NodeConfig } from '../../../index.js'
import { scriptOf } from '../../support/script.js'
import { outlookOf } from './patient.js'
import type { ProgramCalls, ProgramOrders } from './program-process.js'

// A process that stalls does not notice that its test has ended.
const started: ChildProcess[] = []
process.on('exit', () => {
  for (const child of started) child.kill('SIGKILL')
})

export interface Program {
  readonly name: string
  /** Rejects where the process ends before it has answered. */
  readonly ask: <Name extends keyof ProgramCalls>(
    name: Name,
    ...args: Parameters<ProgramCalls[Name]>
  ) => Promise<Awaited<ReturnType<ProgramCalls[Name]>>>
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void
  /** @returns what it wrote to standard error */
  kill(): Promise<string>
}

export interface ProgramsOptions {
  readonly replicas: number
  /** Default: on disk. */
  readonly inMemory?: boolean
  /** Of the n-th program. */
  readonly timing?: (n: number) => NodeConfig['timing']
  /** Whether they give `onEvent`. Default: they do. */
  readonly listen?: boolean
}

/** Starts them on the servers of a cluster, and waits until they have settled. */
export async function startPrograms<const Names extends readonly string[]> (
  scope: Scope,
  cluster: Cluster,
  names: Names,
  { replicas, inMemory = false, timing, listen = true }: ProgramsOptions
): Promise<{ readonly [n in keyof Names]: Program }> {
  const programs = await Promise.all(names.map((name, n) =>
    startProgram(scope, name, {
      listens: listen,
      config: {
        name,
        cluster: CHAOS,
        nats: { servers: [...cluster.nats.urls] },
        caches: { [CHAOS_CACHE]: { replicas } },
        expectNodes: names.length,
        timing: timing?.(n) ?? {},
        ...inMemory ? {} : { dataDir: cluster.dataOf(name) }
      }
    })
  ))
  await settled(programs)
  return programs as { readonly [n in keyof Names]: Program }
}

/** Waits until each sees these and no others, lacks nothing, and all replicas are the same. */
export async function settled (programs: readonly Program[]): Promise<void> {
  const byName = new Map(programs.map(program => [program.name, program]))
  await outlookOf([...byName.keys()], name => (byName.get(name) as Program).ask('status')).settled()
}

async function startProgram (scope: Scope, name: string, orders: ProgramOrders): Promise<Program> {
  const script = scriptOf('tests/real/support/program-process.js')
  const child = fork(script.at(-1) as string, [JSON.stringify(orders)], {
    execArgv: script.slice(0, -1),
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced'
  })
  const stderr = text(child.stderr as NodeJS.ReadableStream)
  const ended = once(child, 'exit').then(() => stderr)
  const kill = (): Promise<string> => {
    child.kill('SIGKILL')
    return ended
  }
  started.push(child)
  scope.teardown(kill)
  const waiting = new Map<number, (answer: unknown) => void>()
  child.on('message', ([id, answer]: [number, unknown]) => waiting.get(id)?.(answer))
  const answerTo = <T>(id: number): Promise<T> =>
    new Promise((resolve, reject) => {
      waiting.set(id, answer => resolve(answer as T))
      ended.then(told => reject(new Error(`program ${name} has ended: ${told}`)), reject)
    })
  await answerTo(0)
  return {
    name,
    kill,
    signal: signal => void child.kill(signal),
    ask: (call, ...args) => {
      const id = waiting.size
      child.send([id, call, args])
      return answerTo(id)
    }
  }
}
