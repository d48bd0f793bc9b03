/** npm and other programs, run as in a user's shell: without what npm tells of this project. */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { waitFor } from '../../verification/testing/support.js'
import { READY_MS } from '../../verification/chaos/cluster-nodes.js'
import type { Scope } from '../../verification/chaos/scope.js'

const OURS = /^(?:npm_(?:package|lifecycle|config_local_prefix)|INIT_CWD$|NODE_OPTIONS$|MILLPOND_)/i
const RUN_MS = 240_000

export const usersEnv: NodeJS.ProcessEnv = {
  // scripts/test.mjs has set them aside
  NODE_EXTRA_CA_CERTS: process.env['MILLPOND_REGISTRY_CERTS'],
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !OURS.test(name)))
}

export const QUIET_INSTALL = ['install', '--prefer-offline', '--ignore-scripts', '--no-audit',
  '--no-fund', '--loglevel=error']

export function runProgram (
  [command = '', ...args]: readonly string[],
  cwd: string,
  env = usersEnv
): { status: number | null, stdout: string, output: string } {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env,
    encoding: 'utf8',
    timeout: RUN_MS,
    stdio: ['ignore', 'pipe', 'pipe']
  })
  const output = `${command} ${args.join(' ')}\n${error?.message ?? ''}${stdout}${stderr}`
  return { status, stdout, output }
}

/** @returns its standard output. @throws with all that it printed, unless its status is 0 */
export function outputOfProgram (command: readonly string[], cwd: string, env = usersEnv): string {
  const { status, stdout, output } = runProgram(command, cwd, env)
  if (status !== 0) throw new Error(`status ${status} of ${output}`)
  return stdout
}

export interface InstalledNode {
  readonly log: string
  /** @returns its exit status */
  end(signal: NodeJS.Signals): Promise<number | null>
}

const running = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

/** Starts `millpond node` of an installed package, and waits until it says that it is ready. */
export async function startInstalledNode (
  scope: Pick<Scope, 'teardown'>,
  [command = '', ...args]: readonly string[],
  cwd: string,
  env = usersEnv
): Promise<InstalledNode> {
  const child = spawn(command, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
  running.add(child)
  const ended = once(child, 'close').finally(() => running.delete(child))
  let stdout = ''
  const node = {
    log: '',
    async end (signal: NodeJS.Signals) {
      child.kill(signal)
      return (await ended)[0] as number | null
    }
  }
  child.stdout.setEncoding('utf8').on('data', (text: string) => stdout += text)
  child.stderr.setEncoding('utf8').on('data', (text: string) => node.log += text)
  scope.teardown(async () => {
    await node.end('SIGKILL')
  })
  const isReady = (): boolean => {
    if (!running.has(child)) throw new Error(`${args.join(' ')} ended at its start: ${node.log}`)
    return stdout.startsWith('ready ')
  }
  await waitFor(isReady, `the start of ${args.join(' ')}`, READY_MS)
  return node
}
