/** A PostgreSQL server for a test, in a folder of its own. It is gone when the test is. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { removeOnTeardown, type Scope } from '../../verification/chaos/scope.js'
import { waitFor } from '../../verification/testing/support.js'
import { freePort } from '../support/nats-server.js'

/** The server refuses to run as root. */
const NOBODY = 65_534
const run = promisify(execFile)

/** @param settings each as `name=value`. @returns its URL */
export async function startPostgres (scope: Scope, ...settings: string[]): Promise<string> {
  return (await startRestartablePostgres(scope, ...settings)).url
}

export interface PostgresServer {
  readonly url: string
  /** Ends all connections, as `pg_ctl stop` does. */
  stop(): Promise<unknown>
  start(): Promise<void>
}

export async function startRestartablePostgres (
  scope: Scope,
  ...settings: string[]
): Promise<PostgresServer> {
  const { stdout } = await run(process.execPath, ['scripts/ensure-server.mjs', 'postgres'])
  const programs = dirname(realpathSync(stdout.trim().split('\n').at(-1) ?? ''))
  const cwd = mkdtempSync(join(tmpdir(), 'millpond-postgres-'))
  removeOnTeardown(scope, () => rmSync(cwd, { recursive: true, force: true, maxRetries: 5 }))
  const isRoot = process.getuid?.() === 0
  if (isRoot) chownSync(cwd, NOBODY, NOBODY)
  const as = { cwd, ...isRoot && { uid: NOBODY, gid: NOBODY } }
  await run(join(programs, 'initdb'), ['-D.', '-Utest', '-Atrust', '--no-sync', '--no-locale'], as)
  const port = await freePort()
  let shutDown: () => Promise<unknown>
  const start = async (): Promise<void> => {
    const server = spawn(
      join(programs, 'postgres'),
      ['-D.', '-F', '-h127.0.0.1', `-p${port}`, '--unix_socket_directories=',
        ...settings.map(setting => `--${setting}`)],
      { ...as, stdio: ['ignore', 'ignore', 'pipe'] }
    )
    const [ended, stop] = [once(server, 'close'), (): boolean => server.kill('SIGQUIT')]
    process.prependOnceListener('exit', stop)
    scope.teardown(() => {
      process.off('exit', stop)
      stop()
      return ended
    })
    shutDown = () => {
      server.kill('SIGINT')
      return ended
    }
    let log = ''
    server.stderr.setEncoding('utf8').on('data', (text: string) => log += text)
    await waitFor(
      () => {
        if (server.exitCode !== null) throw new Error(`postgres has ended: ${log}`)
        return log.includes('ready to accept connections')
      },
      'postgres',
      60_000
    )
  }
  await start()
  return { url: `postgres://test@127.0.0.1:${port}/postgres`, start, stop: () => shutDown() }
}
