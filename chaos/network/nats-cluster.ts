/**
 * Several nats-servers that are one NATS cluster. Each pair of them has a route of its own, over a
 * link that can be cut; none tells the others a way around it.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { HarnessError } from '../mishap.js'
import type { Scope } from '../scope.js'
import { Certificates, type CertificateKind } from './certificates.js'
import { hubConfig, NOWHERE } from './leaf-node.js'
import { Link } from './link.js'
import { authorizationOf, type NatsAccess, type Users } from './logins.js'
import { freePort } from './free-port.js'
import { startNatsServer, type NatsServer } from './nats-server.js'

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
