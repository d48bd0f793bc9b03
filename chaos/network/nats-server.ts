/**
 * A real nats-server, in its own process on 127.0.0.1. It is killed when this process exits.
 *
 * A free port is found by binding it, so another process can take it before the server does. The
 * server's log therefore decides whether it got the port. A connection attempt could mistake
 * another server for ours.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { accessSync, constants, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from './free-port.js'

export interface NatsServerOptions {
  /** Default: a free one. */
  readonly port?: number
  /** Text of a configuration file, such as 'max_payload: 1024'. */
  readonly config?: string
}

export interface NatsServer {
  readonly url: string
  readonly port: number
  readonly pid: number
  readonly isRunning: boolean
  /** Whether it exited without being asked to. */
  readonly hasCrashed: boolean
  /** Asks it to end, and waits until it has. */
  stop(): Promise<void>
  /** Ends it without warning, as a power cut would. */
  kill(): Promise<void>
  /**
   * Sends a signal without waiting: SIGSTOP and SIGCONT freeze and thaw it, SIGUSR2 starts lame
   * duck mode.
   */
  signal(name: NodeJS.Signals): void
  /** Reloads the server with another configuration. It must have been started with one. */
  configure(config: string): Promise<void>
}

const START_ATTEMPTS = 10
const START_DEADLINE_MS = 20_000
const PORT_TAKEN = 'address already in use'
const READY = 'Server is ready'

/** Maps each running server to the function that removes its files. */
const running = new Map<ChildProcess, () => void>()

function killAll (): void {
  for (const [child, removeFiles] of running) {
    child.kill('SIGKILL')
    removeFiles()
  }
}
process.on('exit', killAll)

/** @throws Error with a one-line message if nats-server is not installed */
export function natsServerPath (): string {
  const folders = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin', '/usr/local/bin',
    '/usr/local/sbin'].filter(folder => folder !== '')
  for (const folder of folders) {
    const path = join(folder, 'nats-server')
    try {
      accessSync(path, constants.X_OK)
      return path
    } catch {
      // Not here; the next folder may have it.
    }
  }
  throw new Error(
    'nats-server was not found on PATH or in /usr/sbin: install it (Debian: apt-get install ' +
      'nats-server)'
  )
}

export async function startNatsServer (options: NatsServerOptions = {}): Promise<NatsServer> {
  const path = natsServerPath()
  let log = ''
  for (let attempt = 0; attempt < START_ATTEMPTS; attempt++) {
    const port = options.port ?? await freePort()
    const started = await spawnServer(path, port, options.config)
    if (typeof started !== 'string') return started
    log = started
    if (!log.includes(PORT_TAKEN)) break
    await sleep(50)
  }
  throw new Error(
    `nats-server did not start: ${log.trim().split('\n').at(-1) ?? 'it said nothing'}`
  )
}

/** @returns the server, or its log when it ended instead of starting */
async function spawnServer (
  path: string,
  port: number,
  config: string | undefined
): Promise<NatsServer | string> {
  const folder = config === undefined ? undefined : mkdtempSync(join(tmpdir(), 'millpond-nats-'))
  const args = ['-a', '127.0.0.1', '-p', String(port)]
  if (folder !== undefined && config !== undefined) {
    writeFileSync(join(folder, 'nats.conf'), config)
    args.push('-c', join(folder, 'nats.conf'))
  }
  const child = spawn(path, args, { stdio: ['ignore', 'ignore', 'pipe'] })
  const removeFiles = (): void => {
    if (folder !== undefined) rmSync(folder, { recursive: true, force: true })
  }
  running.set(child, removeFiles)
  const ended = new Promise<void>(resolve => {
    child.once('close', () => resolve()).once('error', () => resolve())
  })
  ended.then(() => {
    running.delete(child)
    removeFiles()
  }).catch(() => undefined)

  const { log, ready } = await startLog(child, ended)
  if (!ready || child.pid === undefined) {
    child.kill('SIGKILL')
    await ended
    return log
  }
  let isToEnd = false
  const send = (signal: NodeJS.Signals): void => {
    isToEnd ||= running.has(child) && signal !== 'SIGSTOP' && signal !== 'SIGCONT'
    child.kill(signal)
  }
  const end = async (signal: NodeJS.Signals): Promise<void> => {
    send(signal)
    await ended
  }
  return {
    url: `nats://127.0.0.1:${port}`,
    port,
    pid: child.pid,
    get isRunning () {
      return running.has(child)
    },
    get hasCrashed () {
      return !running.has(child) && !isToEnd
    },
    stop: () => end('SIGTERM'),
    kill: () => end('SIGKILL'),
    signal: send,
    configure: async changed => {
      if (folder === undefined) throw new TypeError('the server has no configuration')
      await writeFile(join(folder, 'nats.conf'), changed)
      child.kill('SIGHUP')
    }
  }
}

/**
 * Reads the log until the server reports that it accepts connections. Later output is read and
 * discarded.
 */
async function startLog (
  child: ChildProcess,
  ended: Promise<void>
): Promise<{ log: string, ready: boolean }> {
  let log = ''
  const started = new Promise<void>(resolve => {
    child.stderr?.on('data', (chunk: Buffer) => {
      if (log.includes(READY)) return
      log += chunk.toString()
      if (log.includes(READY)) resolve()
    })
  })
  child.once('error', error => {
    log += error.message
  })
  const giveUp = new AbortController()
  const deadline = sleep(START_DEADLINE_MS, undefined, { signal: giveUp.signal }).catch(() =>
    undefined
  )
  await Promise.race([started, ended, deadline])
  giveUp.abort()
  return { log, ready: log.includes(READY) }
}
