/**
 * Runs the real `millpond` command as a child process, from the package or from source, and
 * controls and measures nodes that were started this way. No process outlives its scope.
 */
import { spawn, spawnSync, type ChildProcess, type ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, renameSync, writeFileSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { constants, getPriority, setPriority } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Locality } from '../../replication/membership/placement.js'
import { INDEXES } from '../sim/workload-fields.js'
import { waitFor } from '../testing/support.js'
import type { FaultStep } from './findings.js'
import { CHAOS, type NatsAccess } from './network-nats.js'
import type { Scope } from './scope.js'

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

/* The command line of a node, and the modules that are preloaded to inject faults. */

/** A module that makes a node behave like one of a later release. */
export const OTHER_RELEASE = fileOf('./other-release.js').href

export interface NodeSettings extends Locality {
  readonly name: string
  readonly cache: string
  /** Default: that of the suite. */
  readonly cluster?: string
  readonly regions?: string | undefined
  readonly servers: readonly string[]
  readonly access?: NatsAccess
  readonly replicas: number
  readonly expectNodes?: number
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  /** Left out if the node keeps its data in memory. */
  readonly data?: string | undefined
  readonly 'memory-mib'?: number | undefined
  readonly 'repair-peer-rate'?: number | undefined
  readonly 'scrub-period-ms'?: number | undefined
  readonly durability?: 'sync' | 'async' | undefined
}

export function nodeArgs ({ servers, access, expectNodes, ...settings }: NodeSettings): string[] {
  const flags = {
    cluster: CHAOS,
    nats: servers.join(),
    'nats-user': access?.user,
    'nats-pass': access?.pass,
    'tls-ca': access?.tls?.caFile,
    ...settings,
    'expect-nodes': expectNodes,
    index: Object.entries(INDEXES).map(index => index.join('=')).join(),
    'log-level': 'warn'
  }
  const args = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined ? [] : [`--${flag}`, String(value)]
  )
  return settings.data === undefined ? [...args, '--memory'] : args
}

/**
 * Returns the URL of the module that injects faults from inside a node's process (afflictions.ts).
 */
export function faultInjectorUrl (from: { readonly clock: number, readonly slow: number }): string {
  const module = new URL(fileOf('./afflictions.js'))
  for (const [name, value] of Object.entries(from)) module.searchParams.set(name, String(value))
  return module.href
}

/*
 * Faults inside a node's process, sent as commands to afflictions.ts. A node that starts with a
 * clock offset runs under libfaketime if that is installed. libfaketime also affects threads and
 * native code, so it exposes uses of the time that bypass `Date.now`.
 */

export interface InProcessFaultsParts {
  /** Undefined if the node is not running, in which case the fault is skipped. */
  readonly processOf: (node: string) => MillpondProcess | undefined
  readonly onFault: (what: string, step?: FaultStep) => void
}

export class InProcessFaults {
  readonly #parts: InProcessFaultsParts
  /** By node, the file in which libfaketime reads how far the clock is ahead. */
  readonly #clockFiles = new Map<string, string>()

  constructor (parts: InProcessFaultsParts) {
    this.#parts = parts
  }

  /**
   * Prepares the start of a node with a clock offset.
   * @returns the wrapper command, and the offset in milliseconds that is left for afflictions.ts to
   *   apply
   */
  clockOf (name: string, aheadMs: number | undefined, file: string) {
    const library = aheadMs === undefined ? undefined : libfaketime()
    if (aheadMs === undefined || library === undefined) return { under: [], clock: aheadMs ?? 0 }
    this.#clockFiles.set(name, file)
    writeOffset(file, aheadMs)
    const under = ['env', `LD_PRELOAD=${library}`, `FAKETIME_TIMESTAMP_FILE=${file}`,
      'FAKETIME_CACHE_DURATION=1', 'FAKETIME_DONT_FAKE_MONOTONIC=1',
      'FAKETIME_FORCE_MONOTONIC_FIX=0']
    return { under, clock: 0 }
  }

  /** Sets the offset of a node's wall clock, in milliseconds. */
  setClock (name: string, aheadMs: number): void {
    this.#parts.onFault(`clock of ${name} ${aheadMs} ms ahead`, aheadMs === 0 ? 'mend' : 'harm')
    const file = this.#clockFiles.get(name)
    if (file === undefined) this.#send(name, `clock ${aheadMs}`)
    else writeOffset(file, aheadMs)
  }

  /** Whether the wall clock of a node has this offset, to within a second. */
  async isAhead (name: string, aheadMs: number): Promise<boolean> {
    const node = this.#parts.processOf(name)
    if (node === undefined) return false
    const askedMs = Date.now()
    const rightMs = Number(await answerOf(node, 'now')) - aheadMs
    return rightMs > askedMs - 1000 && rightMs < Date.now() + 1000
  }

  /** Simulates a suspended machine, whose monotonic clock stops too. */
  suspend (name: string, forMs: number): void {
    this.#parts.onFault(`${name} is suspended for ${forMs} ms`)
    this.#send(name, `suspend ${forMs}`)
  }

  /** Blocks the event loop of a node. */
  stall (name: string, forMs: number): void {
    this.#parts.onFault(`${name} stalls for ${forMs} ms`)
    this.#send(name, `stall ${forMs}`)
  }

  /** Makes a node's process hold this much extra memory from now on; 0 releases it. */
  burden (name: string, mebibytes: number): void {
    this.#parts.onFault(`${name} needs ${mebibytes} MiB more`, mebibytes === 0 ? 'mend' : 'harm')
    this.#send(name, `burden ${mebibytes}`)
  }

  /** Resolves when a node has executed all commands so far. Allocating memory may take seconds. */
  async waitForCommands (name: string): Promise<void> {
    const node = this.#parts.processOf(name)
    if (node !== undefined) await answerOf(node, 'timers')
  }

  #send (name: string, line: string): void {
    this.#parts.processOf(name)?.child.stdin.write(`${line}\n`)
  }
}

/**
 * The command `faketime` is used only to locate the library, because it would not forward signals.
 */
function libfaketime (): string | undefined {
  const { status, stdout } = spawnSync('faketime', ['-m', '-f', '+0', 'printenv', 'LD_PRELOAD'])
  return status === 0 ? String(stdout).trim() : undefined
}

/** Writes atomically, because the library may read the file at any moment. */
function writeOffset (file: string, aheadMs: number): void {
  writeFileSync(`${file}.next`, `${aheadMs < 0 ? '' : '+'}${aheadMs / 1000}\n`)
  renameSync(`${file}.next`, file)
}

/*
 * Times the starts of nodes, each in two parts. The fault counts as over once the node has joined,
 * and the time limit for recovery applies from then on.
 *
 *   spawned --loads its code and its store--> joined --fetches what it lacks--> ready
 *
 * A node may have to wait for other starting nodes (SPEC R22). So the second part counts from the
 * last join, or from the end of an injected slowdown.
 *
 * All processes share one machine, which the load saturates. So during the second part the node's
 * event loop gets a higher scheduling priority, if the system permits it.
 */

export interface TimedStart {
  readonly node: string
  /** From the spawn until the node was ready. */
  readonly tookMs: number
  /** From the last join of a starting node until this one was ready. */
  readonly catchUpMs: number
  /** Whether its priority was raised when it joined. */
  readonly wentFirst: boolean
}

interface OpenStart {
  pid?: number | undefined
  isHeard: boolean
  /** Restores the normal priority. Set only if the priority was raised. */
  stepBack?: (() => void) | undefined
}

export class NodeStarts {
  /** The nodes that are being started, and are not ready. */
  readonly open = new Set<string>()
  readonly done: TimedStart[] = []
  readonly #starts = new Map<string, OpenStart>()
  readonly #nowMs: () => number
  readonly #raisePriority: typeof raisePriority
  #healedMs = 0

  constructor (nowMs = (): number => performance.now(), goFirst = raisePriority) {
    this.#nowMs = nowMs
    this.#raisePriority = goFirst
  }

  /**
   * @param start reports its process id, and resolves when the node is ready
   * @throws whatever `start` throws
   */
  async timed<T> (
    node: string,
    slowMs: number,
    start: (onSpawn: (pid: number | undefined) => void) => Promise<T>
  ): Promise<T> {
    const fromMs = this.#nowMs()
    const open: OpenStart = { isHeard: false }
    this.open.add(node)
    this.#starts.set(node, open)
    try {
      const started = await start(pid => open.pid = pid)
      const nowMs = this.#nowMs()
      this.done.push({
        node,
        tookMs: Math.round(nowMs - fromMs),
        catchUpMs: Math.round(Math.max(0, nowMs - Math.max(fromMs + slowMs, this.#healedMs))),
        wentFirst: open.stepBack !== undefined
      })
      return started
    } finally {
      this.open.delete(node)
      this.#starts.delete(node)
      open.stepBack?.()
    }
  }

  /**
   * Only the first join of a start counts, so a node that is declared dead and rejoins gains no
   * time.
   */
  joined (node: string): void {
    const open = this.#starts.get(node)
    if (open === undefined || open.isHeard) return
    open.isHeard = true
    this.#healedMs = this.#nowMs()
    if (open.pid !== undefined) open.stepBack = this.#raisePriority(open.pid)
  }
}

/**
 * On Linux this affects only the main thread.
 * @returns a function that restores the priority, or undefined if this user may not raise it
 */
function raisePriority (pid: number): (() => void) | undefined {
  const trySet = (priority: number): boolean => {
    try {
      setPriority(pid, priority)
      return true
    } catch {
      return false // not permitted, or the process has ended
    }
  }
  return trySet(constants.priority.PRIORITY_HIGH) ? () => trySet(getPriority()) : undefined
}

/* The resource use of a running node: memory and descriptors from /proc, timers, and files. */

export interface Usage {
  readonly mebibytes: number
  /** The objects and buffers that are in use. */
  readonly liveMebibytes: number
  readonly descriptors: number
  /** Includes other handles that keep the process alive. */
  readonly timers: number
  readonly diskMebibytes: number
}

const MEBIBYTE = 1024 * 1024

/** The most memory that this process ever had. */
export function peakMebibytes (): number {
  return Math.round(process.resourceUsage().maxRSS / 1024)
}

/** @param folder the data directory. A missing one counts as empty */
export async function usageOf (node: MillpondProcess, folder: string): Promise<Usage> {
  const { pid } = node.child
  const status = await readFile(`/proc/${pid}/status`, 'utf8')
  const [, kibibytes = '0'] = /^VmRSS:\s+(\d+) kB$/m.exec(status) ?? []
  const files = await readdir(folder).catch(() => [])
  const sizes = await Promise.all(
    files.map(file => stat(join(folder, file)).then(({ size }) => size, () => 0))
  )
  return {
    mebibytes: Math.round(Number(kibibytes) / 1024),
    descriptors: (await readdir(`/proc/${pid}/fd`)).length,
    timers: await answerOf(node, 'timers') as number,
    liveMebibytes: Math.round(await answerOf(node, 'heap') as number / MEBIBYTE * 10) / 10,
    diskMebibytes: Math.round(sizes.reduce((sum, size) => sum + size, 0) / MEBIBYTE)
  }
}
