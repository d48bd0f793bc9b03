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

/** A file beside this one, as it was built, or else as its source. */
export function fileOf (path: string): URL {
  const built = new URL(path, import.meta.url)
  return existsSync(built) ? built : new URL(path.replace(/\.js$/, '.ts'), import.meta.url)
}

const COMMAND = fileOf('../../cli/main.js')
/** Source needs a loader, which this process was started with as well. */
const LOADERS = COMMAND.pathname.endsWith('.ts') ? process.execArgv : []

/** A node waits for others, and for what they have: on a busy machine a minute and more. */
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
 * @param before a command that runs the one behind it, and becomes it
 */
export function startMillpond (
  scope: Pick<Scope, 'teardown'>,
  args: readonly string[],
  imports: readonly string[] = [],
  before: readonly string[] = []
): MillpondProcess {
  // On Linux a colour or a terminal in our own environment must not change what it prints.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) =>
      !/^(?:FORCE_COLOR|NODE_OPTIONS|MILLPOND_)/.test(name)
    )
  )
  const loaded = [...LOADERS, ...imports.map(module => `--import=${module}`)]
  const [command, ...rest] = [...before, process.execPath, ...loaded, fileURLToPath(COMMAND),
    ...args]
  const child = spawn(command as string, rest, {
    env: { ...env, MILLPOND_CONFIG: '' }, // no file of this directory, and no selected context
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
  child.stdin.on('error', () => {}) // it need not read what it is given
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

/** Ends a node as its operator would; one that goes on for a minute is killed. */
export async function stopped (node: MillpondProcess): Promise<Ended> {
  const late = sleep(STOPPED_MS, undefined, { ref: false })
  return await Promise.race([node.end('SIGTERM'), late]) ?? await node.end('SIGKILL')
}

/**
 * Asks the afflictions of a node (afflictions.ts), which answer on its standard output. An answer
 * can have megabytes, and this process relays all links. So it is searched only when a line ends.
 */
export async function answerOf (node: MillpondProcess, question: string): Promise<unknown> {
  const { stdin, stdout } = node.child
  const line = new RegExp(`^${question} (.*)\n`, 'm')
  let received = ''
  let answer: string | undefined
  const receive = (text: string): void => {
    received += text
    if (text.includes('\n')) answer ??= line.exec(received)?.[1]
  }
  const isAnswered = (): boolean => {
    if (answer !== undefined) return true
    if (stdout.readableEnded) throw new Error(`a node exited before it reported ${question}`)
    return false
  }
  stdout.on('data', receive)
  stdin.write(`${question}\n`)
  try {
    await waitFor(isAnswered, `${question} of a node`, ANSWERED_MS)
  } finally {
    stdout.off('data', receive)
  }
  return JSON.parse(answer ?? '')
}

/**
 * Starts `millpond node` and waits until it says that it is ready.
 * @throws AbortError when the run is to end early: Ctrl-C has ended the nats-servers as well, and
 *   the node would wait for them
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
  early.catch(() => {}) // once it is ready, its end is the caller's business
  try {
    await Promise.race([ready, early, late])
  } catch (error) {
    await node.end('SIGKILL') // it would be one more than anybody knows of
    throw error
  } finally {
    over.abort()
  }
  return node
}
