/**
 * The two ways to disturb the network between running processes: a proxy, and a network namespace.
 *
 * A Link is a TCP proxy to a local port. It can be cut, slowed down, or silenced in one or both
 * directions while both ends keep their connections open.
 */
import { spawnSync } from 'node:child_process'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { removeOnTeardown, runTool, type Scope } from './scope.js'

type Direction = 'there' | 'back'

export interface LinkPace {
  readonly latencyMs: number
  /** Applies to each connection, in each direction. */
  readonly bytesPerSecond: number
}

/** A fault uses this to verify that it had an effect. */
export interface LinkTraffic {
  /** The bytes that the link has accepted. */
  readonly bytes: Record<Direction, number>
  longestDelayMs: number
}

const noTraffic = (): LinkTraffic => ({ bytes: { there: 0, back: 0 }, longestDelayMs: 0 })

const AT_ONCE: LinkPace = { latencyMs: 0, bytesPerSecond: Infinity }
/** A slow connection buffers this many bytes before it pauses its sender. */
const MAX_WAITING_BYTES = 256 * 1024

export class Link {
  readonly url: string
  /** Called when a connection opens, is refused, or closes. */
  onEvent: (what: string) => void = () => {}
  readonly #server: Server
  readonly #flows = new Set<Flow>()
  readonly #silent = new Set<Direction>()
  #isCut = false
  #pace = AT_ONCE
  #traffic = noTraffic()

  private constructor (server: Server, toPort: number) {
    const { address, port } = server.address() as AddressInfo
    this.#server = server
    this.url = `nats://${address}:${port}`
    server.on('connection', near => this.#join(near, toPort))
  }

  /**
   * The link is closed when the scope ends.
   * @param address the local address to listen on
   */
  static async to (
    scope: Pick<Scope, 'teardown'>,
    port: number,
    address = '127.0.0.1'
  ): Promise<Link> {
    const server = createServer()
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject).listen(0, address, resolve)
    })
    const link = new Link(server, port)
    scope.teardown(() => {
      link.cut()
      link.#server.close()
    })
    return link
  }

  /** Blocks all bytes in one or both directions. A close may still get through. */
  silence (directions: readonly Direction[] = ['there', 'back']): void {
    for (const direction of directions) this.#silent.add(direction)
    this.#updateFlowControl()
  }

  /** Returns counters for the traffic from now until the next call. */
  watch (): Readonly<LinkTraffic> {
    return this.#traffic = noTraffic()
  }

  get isUsed (): boolean {
    return this.#flows.size > 0
  }

  /** The age of its oldest connection in milliseconds, or 0 if there is none. */
  get usedForMs (): number {
    const beganMs = [...this.#flows].map(flow => flow.beganMs)
    return beganMs.length === 0 ? 0 : performance.now() - Math.min(...beganMs)
  }

  /** Closes all connections, and closes new ones at once. */
  cut (): void {
    this.#isCut = true
    for (const { from } of this.#flows) from.destroy()
  }

  /** Ends all connections with a TCP reset. New ones are accepted. */
  reset (): void {
    for (const { from } of this.#flows) {
      if (from.readyState === 'open') from.resetAndDestroy()
      else from.destroy()
    }
  }

  slow (pace: LinkPace): void {
    this.#pace = pace
  }

  /** Undoes all faults. Silenced connections now deliver their pending bytes. */
  mend (): void {
    this.#isCut = false
    this.#pace = AT_ONCE
    this.#silent.clear()
    this.#updateFlowControl()
  }

  #updateFlowControl (): void {
    for (const flow of this.#flows) flow.hold(this.#silent.has(flow.direction))
  }

  #join (near: Socket, toPort: number): void {
    if (this.#isCut) {
      near.destroy()
      this.onEvent('a connection is turned away')
      return
    }
    this.onEvent('a connection begins')
    near.once('close', () => {
      this.onEvent(`a connection ends: ${near.bytesRead} bytes there, ${near.bytesWritten} back`)
    })
    const far = connect(toPort, '127.0.0.1')
    for (const [from, to, direction] of [[near, far, 'there'], [far, near, 'back']] as const) {
      const flow = new Flow(from, to, direction, () => this.#pace, () => this.#traffic)
      this.#flows.add(flow)
      from.once('close', () => {
        this.#flows.delete(flow)
        to.destroy()
      })
      flow.hold(this.#silent.has(direction))
    }
  }
}

/** One direction of a connection. Bytes keep their order, however late they are. */
class Flow {
  readonly from: Socket
  readonly direction: Direction
  readonly beganMs = performance.now()
  readonly #to: Socket
  readonly #pace: () => LinkPace
  readonly #traffic: () => LinkTraffic
  readonly #waiting: Array<{ readonly bytes: Buffer, readonly dueMs: number }> = []
  #waitingBytes = 0
  /** When the last byte accepted so far will have been transmitted. */
  #freeAtMs = 0
  #timer: NodeJS.Timeout | undefined
  #isHeld = false

  constructor (
    from: Socket,
    to: Socket,
    direction: Direction,
    pace: () => LinkPace,
    traffic: () => LinkTraffic
  ) {
    this.from = from
    this.direction = direction
    this.#to = to
    this.#pace = pace
    this.#traffic = traffic
    to.setNoDelay() // like both ends, because Nagle's algorithm would delay messages by 40 ms
    from.on('data', (bytes: Buffer) => this.#take(bytes))
    to.on('drain', () => this.#updateFlowControl())
    from.on('error', () => {}) // its close follows
    from.once('close', () => clearTimeout(this.#timer))
  }

  hold (isHeld: boolean): void {
    this.#isHeld = isHeld
    this.#updateFlowControl()
  }

  #take (bytes: Buffer): void {
    const { latencyMs, bytesPerSecond } = this.#pace()
    const nowMs = performance.now()
    this.#freeAtMs = Math.max(nowMs, this.#freeAtMs) + bytes.length * 1000 / bytesPerSecond
    const traffic = this.#traffic()
    if (!this.from.destroyed) traffic.bytes[this.direction] += bytes.length
    if (this.#waiting.length === 0 && latencyMs === 0 && bytesPerSecond === Infinity) {
      if (!this.#to.write(bytes)) this.#updateFlowControl()
      return
    }
    this.#waiting.push({ bytes, dueMs: this.#freeAtMs + latencyMs })
    traffic.longestDelayMs = Math.max(traffic.longestDelayMs, this.#freeAtMs - nowMs + latencyMs)
    this.#waitingBytes += bytes.length
    this.#updateFlowControl()
    this.#plan()
  }

  #plan (): void {
    const [next] = this.#waiting
    if (next === undefined || this.#timer !== undefined) return
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      this.#send()
    }, Math.max(0, next.dueMs - performance.now()))
  }

  #send (): void {
    const nowMs = performance.now()
    for (let [next] = this.#waiting; next !== undefined && next.dueMs <= nowMs;) {
      this.#waiting.shift()
      this.#waitingBytes -= next.bytes.length
      this.#to.write(next.bytes)
      next = this.#waiting[0]
    }
    this.#updateFlowControl()
    this.#plan()
  }

  #updateFlowControl (): void {
    // A stalled receiver applies backpressure to its sender, as it would without the link.
    const isFull = this.#waitingBytes > MAX_WAITING_BYTES || this.#to.writableNeedDrain
    if (this.#isHeld || isFull) this.from.pause()
    else this.from.resume()
  }
}

/*
 * A network namespace for one node, if this process may create one, with a virtual cable that can
 * be pulled. Packets are then lost without either end being notified. A proxy cannot simulate that,
 * because it still acknowledges what it receives.
 *
 *   node, in a network namespace --[veth pair]-- links on this machine -- nats-servers
 */

/** The number of subnets of four addresses in 10.213.0.0/16. */
const NETWORKS = 16_384

export class NetworkNamespace {
  /** The address under which the node reaches this machine. */
  readonly host: string
  /** A wrapper command that runs a process in this namespace. */
  readonly command: readonly string[]
  readonly #cable: string

  private constructor (name: string, host: string, cable: string) {
    this.host = host
    // Not `ip netns exec`: that would keep a copy of each mount, and so the disks of other nodes.
    this.command = ['nsenter', `--net=/run/netns/${name}`]
    this.#cable = cable
  }

  /**
   * The namespace is removed when the scope ends.
   * @returns undefined if this process may not create one
   */
  static async make (scope: Scope): Promise<NetworkNamespace | undefined> {
    const number = process.pid % NETWORKS
    const name = `millpond-${number}`
    const [cable, inside] = [`mp${number}`, `mp${number}n`]
    const [host, nodeAddress] = [1, 2].map(last =>
      `10.213.${number >> 6}.${(number & 63) * 4 + last}`
    )
    const remove = (): void => {
      spawnSync('ip', ['netns', 'del', name])
      spawnSync('ip', ['link', 'del', cable])
    }
    const steps = [
      `netns add ${name}`,
      `link add ${cable} type veth peer name ${inside} netns ${name}`,
      `addr add ${host}/30 dev ${cable}`,
      `link set ${cable} up`,
      `-n ${name} addr add ${nodeAddress}/30 dev ${inside}`,
      `-n ${name} link set ${inside} up`,
      `-n ${name} link set lo up`
    ]
    removeOnTeardown(scope, remove)
    remove() // a killed run may have left one behind
    try {
      for (const step of steps) await runTool('ip', step.split(' '))
    } catch {
      remove()
      scope.log('cannot create a network namespace, so no cable is pulled')
      return undefined
    }
    return new NetworkNamespace(name, host as string, cable)
  }

  /** Every packet is lost from now on. */
  async pull (): Promise<void> {
    await runTool('ip', ['link', 'set', this.#cable, 'down'])
  }

  async plugIn (): Promise<void> {
    await runTool('ip', ['link', 'set', this.#cable, 'up'])
  }
}
