/**
 * A network namespace for one node, if this process may create one, with a virtual cable that can
 * be pulled. Packets are then lost without either end being notified. A proxy cannot simulate that,
 * because it still acknowledges what it receives.
 *
 *   node, in a network namespace --[veth pair]-- links on this machine -- nats-servers
 */
import { spawnSync } from 'node:child_process'
import { runTool } from '../mishap.js'
import { removeOnTeardown, type Scope } from '../scope.js'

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
    const [host, nodeAddress] = [1, 2].map(last => `10.213.${number >> 6}.${(number & 63) * 4 + last}`)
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
