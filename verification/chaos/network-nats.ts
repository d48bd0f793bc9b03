/**
 * Real nats-servers for the suite, the tests and the benchmarks, with their ports, certificates and
 * users.
 *
 * In a NatsCluster, each pair of servers has its own route over a link that can be cut. No server
 * advertises an address that would bypass the links.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { accessSync, constants, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import { permissionsOf, type Role } from '../../replication/transport/subjects.js'
import { Link } from './network-links.js'
import { HarnessError, removeOnTeardown, runTool, type Scope } from './scope.js'

/*
 * Two certificates for nats-servers, one valid and one expired. Both are signed by an authority
 * that the nodes trust, so a node can refuse the second one only because of its date.
 */

const KEY = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
/** The openssl configuration of the authority. */
const AUTHORITY = `[ca]
default_ca = authority
[authority]
database = signed.txt
unique_subject = no
rand_serial = yes
new_certs_dir = .
default_md = sha256
policy = subject
[subject]
commonName = supplied
[server]
subjectAltName = IP:127.0.0.1,DNS:localhost`
const DATES = {
  good: '-days 2',
  expired: '-startdate 20200101000000Z -enddate 20200102000000Z'
} as const

type CertificateKind = keyof typeof DATES

export class Certificates {
  readonly #folder: string

  private constructor (folder: string) {
    this.#folder = folder
  }

  /**
   * The files are removed when the scope ends.
   * @param address an address of the servers besides the loopback
   * @returns undefined if openssl is missing
   */
  static async make (scope: Scope, address = '127.0.0.1'): Promise<Certificates | undefined> {
    const cwd = mkdtempSync(join(tmpdir(), 'millpond-certificates-'))
    removeOnTeardown(scope, () => rmSync(cwd, { recursive: true, force: true }))
    const openssl = (args: string): Promise<unknown> => runTool('openssl', args.split(' '), { cwd })
    try {
      await writeFile(join(cwd, 'authority.conf'), `${AUTHORITY},IP:${address}\n`)
      await writeFile(join(cwd, 'signed.txt'), '')
      await openssl(
        `req -x509 ${KEY} -keyout authority.key -out authority.pem -subj /CN=chaos -days 2`
      )
      await openssl(`req ${KEY} -keyout server.key -out server.csr -subj /CN=localhost`)
      for (const [kind, dates] of Object.entries(DATES)) {
        await openssl(
          `ca -batch -config authority.conf -cert authority.pem -keyfile authority.key ` +
            `-in server.csr -out ${kind}.pem -notext -extensions server ${dates}`
        )
      }
      return new Certificates(cwd)
    } catch (error) {
      scope.log(`cannot create certificates: ${(error as Error).message.split('\n')[0] ?? ''}`)
      return undefined
    }
  }

  /**
   * @param name `authority.pem`, `good.pem`, `expired.pem`, or `server.key`, the key of the last
   *   two
   */
  fileOf (name: string): string {
    return join(this.#folder, name)
  }

  /** A wrapper command that makes a process trust the authority. */
  get trusting (): readonly string[] {
    return ['env', `NODE_EXTRA_CA_CERTS=${this.fileOf('authority.pem')}`]
  }

  /** Text for the configuration of a nats-server. */
  configOf (kind: CertificateKind): string {
    const at = (file: string): string => JSON.stringify(this.fileOf(file))
    return `tls { cert_file: ${at(`${kind}.pem`)}, key_file: ${at('server.key')} }\n`
  }
}

/*
 * Ports for servers that must restart on the same port. They lie below the ephemeral range, because
 * the system may give an ephemeral port to another listener while the server is down.
 */

/** Linux hands out ports from 32,768 on, and other systems from 49,152 on. */
const FROM = 12_000
const BELOW = 32_000
const PORT_ATTEMPTS = 100

/**
 * Ports already handed out. They may look free, because their servers have not started or are
 * restarting.
 */
const usedPorts = new Set<number>()

/**
 * Finds a port that is free on the loopback address.
 * @throws Error if none is found
 */
export async function freePort (): Promise<number> {
  for (let attempt = 0; attempt < PORT_ATTEMPTS; attempt++) {
    const port = randomInt(FROM, BELOW)
    if (usedPorts.has(port)) continue
    usedPorts.add(port)
    if (await isFree(port)) return port
  }
  throw new Error(
    `none of ${PORT_ATTEMPTS} ports between ${FROM} and ${BELOW} is free on 127.0.0.1`
  )
}

function isFree (port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer().once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}

/*
 * A real nats-server, in its own process on 127.0.0.1. It is killed when this process exits.
 *
 * A free port is found by binding it, so another process can take it before the server does. The
 * server's log therefore decides whether it got the port. A connection attempt could mistake
 * another server for ours.
 */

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

/*
 * A nats-server that is a leaf node of another, over a link that can be cut and counted. The
 * connection between the two carries the subjects of regions, and no others (docs/regions.md).
 */

const USER = 'leaf'
/**
 * Servers advertise their addresses, which would let peers bypass a link. Nothing listens at this
 * one.
 */
const NOWHERE = '127.0.0.1:1'

/** The configuration of the server that accepts the leaf node. */
export function hubConfig (port: number): string {
  return `leafnodes { listen: "127.0.0.1:${port}", advertise: "${NOWHERE}",
    authorization { user: ${USER}, password: ${USER} } }\n`
}

export interface LeafNode {
  readonly server: NatsServer
  readonly link: Link
}

/**
 * The server and the link end with the scope.
 * @param port the port that was given to hubConfig
 */
export async function startLeafNode (
  scope: Pick<Scope, 'teardown'>,
  port: number
): Promise<LeafNode> {
  const link = await Link.to(scope, port)
  const url = link.url.replace('nats://', `nats-leaf://${USER}:${USER}@`)
  const local = '["mp.>", "_INBOX_mp.>"]'
  const server = await startNatsServer({
    config: `leafnodes { reconnect: 1, remotes: [
      { url: "${url}", deny_imports: ${local}, deny_exports: ${local} }] }`
  })
  scope.teardown(() => server.kill())
  return { server, link }
}

/* The users of the suite's nats-servers. A password is the name of its user. */

/** The name of the cluster. */
export const CHAOS = 'chaos'
/** The name of the cluster behind the leaf node, if a scenario has one. */
export const FAR_REGION = 'far'

export interface Login {
  readonly user: string
  readonly pass: string
}

/** The `nats` settings of a configuration, except the servers. */
export type NatsAccess = Partial<Login> & { readonly tls?: { readonly caFile: string } }

/**
 * The roles of each user. A process is named after its user, unless it uses one of SHARED_USERS.
 */
export type Users = ReadonlyMap<string, readonly Role[]>

/** For processes whose names are not known at the start. */
export const SHARED_USERS: Users = new Map([['nodes', ['node']], ['crew', ['writer', 'reader']]])
export const READER = 'reader'
/**
 * The user that forges messages. On an unsecured server, it is also the user of connections without
 * a login.
 */
export const ANYONE = 'anyone'

/**
 * @param users undefined if the servers are not secured
 * @param denied subjects on which no user may publish
 */
function authorizationOf (users: Users | undefined, denied: readonly string[]): string {
  const roles: Users = new Map([[READER, ['reader']], ...users ? [...SHARED_USERS, ...users] : []])
  const granted = [...roles].map(([user, its]) => {
    const name = SHARED_USERS.has(user) ? '*' : user
    const grantee = { cluster: CHAOS, name, roles: its, regions: [FAR_REGION] }
    return { user, permissions: permissionsOf({ ...grantee, groups: 'all' }) }
  })
  const all = [{ user: ANYONE, permissions: { publish: { allow: ['>'] } } }, ...granted]
    .map(({ user, permissions }) => ({
      user,
      password: user,
      permissions: { ...permissions, publish: { ...permissions.publish, deny: denied } }
    }))
  const open = users === undefined ? `no_auth_user: ${ANYONE}\n` : ''
  return `${open}authorization { users: ${JSON.stringify(all)} }\n`
}

/**
 * One second into lame duck mode, a server starts to disconnect its remaining clients one by one.
 */
const LAME_DUCK = 'lame_duck_grace_period: "1s"\nlame_duck_duration: "30s"\n'

export class NatsCluster {
  /** The ports for clients, which stay when a server is started again. */
  readonly ports: readonly number[]
  /** The port on which the first server accepts a leaf node, or 0 for none. */
  leafPort = 0
  readonly #configs: readonly string[]
  readonly #servers: NatsServer[] = []
  readonly #routes: ReadonlyMap<string, Link>
  readonly #certificates: Certificates | undefined
  /** The certificates of servers that have one. */
  readonly #certified = new Map<number, CertificateKind>()
  #denied: readonly string[] = []
  #failure: string | undefined

  private constructor (
    ports: readonly number[],
    configs: readonly string[],
    routes: ReadonlyMap<string, Link>,
    certificates: Certificates | undefined,
    private readonly users: Users | undefined
  ) {
    this.ports = ports
    this.#configs = configs
    this.#routes = routes
    this.#certificates = certificates
  }

  /**
   * The servers end with the scope.
   * @param users if given, each server requires TLS and a login
   */
  static async start (
    scope: Scope,
    count: number,
    users?: Users,
    address?: string,
    takesLeaf = false
  ): Promise<NatsCluster> {
    const routePorts = await Promise.all(Array.from({ length: count }, () => freePort()))
    const ports = await Promise.all(Array.from({ length: count }, () => freePort()))
    const routes = new Map<string, Link>()
    const configs: string[] = []
    for (const [n, port] of routePorts.entries()) {
      const urls: string[] = []
      for (let other = 0; other < n; other++) {
        const link = await Link.to(scope, routePorts[other] as number)
        routes.set(`${other} ${n}`, link)
        urls.push(`"${link.url.replace('nats:', 'nats-route:')}"`)
      }
      configs.push(
        count === 1
          ? LAME_DUCK
          : `${LAME_DUCK}cluster { name: chaos, listen: "127.0.0.1:${port}", no_advertise: true,
              advertise: "${NOWHERE}", routes: [${urls.join(', ')}] }`
      )
    }
    const certificates = count === 1 && !users ? undefined : await Certificates.make(scope, address)
    if (users && !certificates) throw new HarnessError('TLS needs certificates: install openssl')
    const cluster = new NatsCluster(ports, configs, routes, certificates, users)
    if (takesLeaf) cluster.leafPort = await freePort()
    for (let n = 0; n < count; n++) {
      await cluster.restart(n)
      scope.teardown(() => cluster.at(n).kill())
    }
    return cluster
  }

  at (n: number): NatsServer {
    const server = this.#servers[n]
    if (server === undefined) throw new Error(`no server ${n} runs`)
    return server
  }

  /** Starts a server, again at its port where it ran before. */
  async restart (n: number): Promise<void> {
    this.#noteCrash()
    try {
      const port = this.ports[n] as number
      this.#servers[n] = await startNatsServer({ port, config: this.#configOf(n) })
    } catch (error) {
      this.#failure ??= messageOf(error)
      throw error
    }
  }

  /**
   * The servers are part of the harness. If one fails by itself, the report would misdescribe the
   * run.
   * @throws HarnessError if a server exited unexpectedly, or could not start
   */
  assertNoServerFailed (): void {
    this.#noteCrash()
    if (this.#failure !== undefined) throw new HarnessError(`${this.#failure}; run it again`)
  }

  #noteCrash (): void {
    const n = this.#servers.findIndex(({ hasCrashed }) => hasCrashed)
    if (n !== -1) this.#failure ??= `nats-server ${n} exited, although no fault stopped it`
  }

  /**
   * Returns the login of a process, which is empty if the servers are not secured.
   * @param shared the user for a name that has none of its own
   */
  accessOf (name: string, shared = name): NatsAccess {
    if (this.users === undefined || this.#certificates === undefined) return {}
    const user = this.users.has(name) ? name : shared
    return { user, pass: user, tls: { caFile: this.#certificates.fileOf('authority.pem') } }
  }

  /** A wrapper command that makes a process trust the certificates. */
  get trusting (): readonly string[] {
    return this.#certificates?.trusting ?? []
  }

  /**
   * Restarts a server with a certificate, or without one.
   * @returns false if no certificates can be made
   */
  async certify (n: number, kind?: CertificateKind): Promise<boolean> {
    if (this.#certificates === undefined) return false
    if (kind === undefined) this.#certified.delete(n)
    else this.#certified.set(n, kind)
    await this.at(n).kill()
    await this.restart(n)
    return true
  }

  /** The routes of one server to all the others. */
  routesOf (n: number): Link[] {
    return [...this.#routes].filter(([pair]) => pair.split(' ').includes(String(n)))
      .map(([, link]) => link)
  }

  /** Forbids all users to publish on these subjects, on all running servers. */
  async deny (subjects: readonly string[]): Promise<void> {
    this.#denied = subjects
    await Promise.all(
      this.#servers.map((server, n) => server.configure(this.#configOf(n)).catch(() => {}))
    )
  }

  /**
   * Undoes all faults: restarts stopped servers, removes the certificates of `certify`, and lifts
   * denials.
   */
  async restore (): Promise<void> {
    await this.deny([])
    for (const n of [...this.#certified.keys()]) await this.certify(n)
    for (const n of this.ports.keys()) if (!this.at(n).isRunning) await this.restart(n)
  }

  #configOf (n: number): string {
    const certificate = this.#certified.get(n) ?? (this.users && 'good')
    const tls = certificate === undefined ? '' : this.#certificates?.configOf(certificate) ?? ''
    const leaf = n === 0 && this.leafPort > 0 ? hubConfig(this.leafPort) : ''
    return authorizationOf(this.users, this.#denied) + tls + leaf + (this.#configs[n] ?? '')
  }

  get urls (): string[] {
    return this.ports.map(port => `nats://127.0.0.1:${port}`)
  }
}
