/**
 * The command line as a user starts it, as a process of its own: from the package, or from source.
 * None outlives its scope.
 */
import { spawn, type ChildProcess, type ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { waitFor } from '../../testing/wait-for.js'
import type { Scope } from '../scope.js'

/**
 * Resolves a path relative to this module: to the built file if it exists, or else to its source.
 */
export function fileOf (path: string): URL {
  const built = new URL(path, import.meta.url)
  return existsSync(built) ? built : new URL(path.replace(/\.js$/, '.ts'), import.meta.url)
}

const COMMAND = fileOf('../../cli/main.js')
/** Running from source needs the same loader that this process was started with. */
const LOADERS = COMMAND.pathname.endsWith('.ts') ? process.execArgv : []

/** A node waits for its peers and their data, which can take over a minute on a busy machine. */
export const READY_MS = 180_000
const ANSWERED_MS = 30_000
/** A node that is stopped hands over for 8 s at most. */
const STOPPED_MS = 60_000

const running = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

export interface Ended {
  readonly status: number | null
  readonly signal: NodeJS.Signals | null
  readonly stdout: string
  readonly stderr: string
}

export interface MillpondProcess {
  readonly child: ChildProcessByStdio<Writable, Readable, Readable>
  /** The output of the process so far. */
  readonly stdout: string
  readonly stderr: string
  readonly ended: Promise<Ended>
  /** Sends the signal and waits for the end. */
  end(signal?: NodeJS.Signals): Promise<Ended>
}

/**
 * @param imports modules that the process loads before the command
 * @param before a wrapper command that execs the rest of the command line
 */
export function startMillpond (
  scope: Pick<Scope, 'teardown'>,
  args: readonly string[],
  imports: readonly string[] = [],
  before: readonly string[] = []
): MillpondProcess {
  // Colour, Node and Millpond settings in our own environment must not change what the child
  // prints.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) =>
      !/^(?:FORCE_COLOR|NODE_OPTIONS|MILLPOND_)/.test(name)
    )
  )
  const loaded = [...LOADERS, ...imports.map(module => `--import=${module}`)]
  const [command, ...rest] = [...before, process.execPath, ...loaded, fileURLToPath(COMMAND),
    ...args]
  const child = spawn(command as string, rest, {
    env: { ...env, MILLPOND_CONFIG: '' }, // ignores any local config file and selected context
    stdio: ['pipe', 'pipe', 'pipe']
  })
  running.add(child)
  const stdout: string[] = []
  const stderr: string[] = []
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout.push(text)
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr.push(text)
  })
  child.stdin.on('error', () => {}) // the child may exit without reading its input
  const ended = once(child, 'close').then(([status, signal]): Ended => {
    running.delete(child)
    return {
      status: status as number | null,
      signal: signal as NodeJS.Signals | null,
      stdout: stdout.join(''),
      stderr: stderr.join('')
    }
  })
  const end = async (signal: NodeJS.Signals = 'SIGTERM'): Promise<Ended> => {
    child.kill(signal)
    return await ended
  }
  scope.teardown(() => end('SIGKILL'))
  return {
    child,
    ended,
    end,
    get stdout () {
      return stdout.join('')
    },
    get stderr () {
      return stderr.join('')
    }
  }
}

/** Stops a node as its operator would, and kills it if it is still running after a minute. */
export async function stopped (node: MillpondProcess): Promise<Ended> {
  const late = sleep(STOPPED_MS, undefined, { ref: false })
  return await Promise.race([node.end('SIGTERM'), late]) ?? await node.end('SIGKILL')
}

/**
 * Sends a request to afflictions.ts inside a node, which answers on standard output. An answer can
 * have megabytes, and this process also relays all links, so the text is searched only when a line
 * ends.
 */
export async function answerOf (node: MillpondProcess, request: string): Promise<unknown> {
  const { stdin, stdout } = node.child
  const line = new RegExp(`^${request} (.*)\n`, 'm')
  let received = ''
  let answer: string | undefined
  const receive = (text: string): void => {
    received += text
    if (text.includes('\n')) answer ??= line.exec(received)?.[1]
  }
  const isAnswered = (): boolean => {
    if (answer !== undefined) return true
    if (stdout.readableEnded) throw new Error(`a node exited before it reported ${request}`)
    return false
  }
  stdout.on('data', receive)
  stdin.write(`${request}\n`)
  try {
    await waitFor(isAnswered, `${request} of a node`, ANSWERED_MS)
  } finally {
    stdout.off('data', receive)
  }
  return JSON.parse(answer ?? '')
}

/**
 * Starts `millpond node` and waits until it reports ready.
 * @throws AbortError if the run is interrupted. Ctrl-C has also ended the nats-servers, so the node
 *   would keep waiting for them
 */
export async function startNode (
  scope: Pick<Scope, 'teardown' | 'signal'>,
  args: readonly string[],
  imports: readonly string[] = [],
  before: readonly string[] = [],
  onLog: (line: string) => void = () => {},
  onSpawn: (pid: number | undefined) => void = () => {}
): Promise<MillpondProcess> {
  const node = startMillpond(scope, ['node', ...args], imports, before)
  onSpawn(node.child.pid)
  createInterface(node.child.stderr).on('line', onLog)
  const ready = new Promise<void>(done => {
    node.child.stdout.on('data', (text: string) => {
      if (text.includes('\n')) done()
    })
  })
  const early = node.ended.then(({ status, stderr }) => {
    throw new Error(
      `millpond node ${args.join(' ')} ended with ${status} before it was ready: ${stderr}`
    )
  })
  const over = new AbortController()
  const until = AbortSignal.any([over.signal, scope.signal ?? over.signal])
  const late = sleep(READY_MS, undefined, { ref: false, signal: until }).then(() => {
    throw new Error(`millpond node was not ready after ${READY_MS} ms: ${node.stderr.slice(-500)}`)
  })
  late.catch(() => {})
  early.catch(() => {}) // once the node is ready, the caller handles its exit
  try {
    await Promise.race([ready, early, late])
  } catch (error) {
    await node.end('SIGKILL') // it would be left running untracked
    throw error
  } finally {
    over.abort()
  }
  return node
}
