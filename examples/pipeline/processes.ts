// Stands for systemd or Kubernetes: keeps processes running, and leaves none of them behind.
import { spawn, type ChildProcess } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { createInterface } from 'node:readline'

const running = new Map<string, { child: ChildProcess, command: string[] }>()
const lines = new EventEmitter()

process.on('exit', () => running.forEach(({ child }) => child.kill('SIGKILL')))
for (const [signal, status] of Object.entries({ SIGHUP: 129, SIGINT: 130, SIGTERM: 143 })) {
  process.on(signal, () => process.exit(status))
}

export function start (name: string, command: string[]): void {
  const [file = '', ...args] = command
  // Detached, so that Ctrl-C reaches only this process, which then ends the others.
  const child = spawn(file, args, { stdio: ['ignore', 'pipe', 'pipe'], detached: true })
  running.set(name, { child, command })
  let reason: string | undefined
  for (const input of [child.stdout, child.stderr]) {
    createInterface(input).on('line', line => {
      if (/^\w*error\b|\[FTL\]/i.test(line)) reason ??= line
      lines.emit(name, line)
    })
  }
  child.once('close', (status: number | null) => {
    if (!child.killed || status) console.log(`${name} has failed: ${reason ?? `status ${status}`}`)
    if (!child.killed) start(name, command)
  })
}

/** Waits for the next such line of a process. @returns what the first group of the pattern has */
export function says (name: string, pattern: RegExp): Promise<string> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`${name} did not say ${pattern}`)), 90_000)
    lines.on(name, function hear (line: string) {
      const match = pattern.exec(line)
      if (match === null) return
      clearTimeout(timer)
      lines.off(name, hear)
      resolve(match[1] ?? '')
    })
  })
}

/** Sends the signal and waits for the end. @returns the command that starts it again */
export async function end (name: string, signal: NodeJS.Signals): Promise<string[]> {
  const { child, command = [] } = running.get(name) ?? {}
  if (child?.kill(signal)) await once(child, 'close')
  else if (child) return once(child, 'close').then(() => end(name, signal)) // it has just failed
  return command
}
