/**
 * A network of its own for one node, where this process may make one: a cable to the rest of the
 * machine that can be pulled. Packets are lost then, and neither end of a connection is told, which
 * no proxy can do: that one still acknowledges what it takes.
 *
 *   node, in a network namespace --[veth pair]-- links on this machine -- nats-servers
 */
import { spawnSync } from 'node:child_process'
import { runTool } from '../mishap.js'
import { removeInTheEnd, type Scope } from '../scope.js'

/** Of four addresses each, in 10.213.0.0/16. */
const NETWORKS = 16_384

export class OwnNetwork {
  /** Under which the node reaches this machine. */
  readonly host: string
  /** The words before the command of a process that is to live in this network. */
  readonly command: readonly string[]
  readonly #cable: string

  private constructor (name: string, host: string, cable: string) {
    this.host = host
    // Not `ip netns exec`: that would keep a copy of each mount, and so the disks of other nodes.
    this.command = ['nsenter', `--net=/run/netns/${name}`]
    this.#cable = cable
  }

  /** It is gone when the scope is. @returns undefined where this process may make none */
  static async make (scope: Scope): Promise<OwnNetwork | undefined> {
    const number = process.pid % NETWORKS
    const name = `millpond-${number}`
    const [cable, inside] = [`mp${number}`, `mp${number}n`]
    const [host, guest] = [1, 2].map(last => `10.213.${number >> 6}.${(number & 63) * 4 + last}`)
    const remove = (): void => {
      spawnSync('ip', ['netns', 'del', name])
      spawnSync('ip', ['link', 'del', cable])
    }
    const steps = [
      `netns add ${name}`,
      `link add ${cable} type veth peer name ${inside} netns ${name}`,
      `addr add ${host}/30 dev ${cable}`,
      `link set ${cable} up`,
      `-n ${name} addr add ${guest}/30 dev ${inside}`,
      `-n ${name} link set ${inside} up`,
      `-n ${name} link set lo up`
    ]
    removeInTheEnd(scope, remove)
    remove() // of a run that was killed
    try {
      for (const step of steps) await runTool('ip', step.split(' '))
    } catch {
      remove()
      scope.log('cannot create a network namespace, so no cable is pulled')
      return undefined
    }
    return new OwnNetwork(name, host as string, cable)
  }

  /** Every packet is lost from now on. */
  async pull (): Promise<void> {
    await runTool('ip', ['link', 'set', this.#cable, 'down'])
  }

  async plugIn (): Promise<void> {
    await runTool('ip', ['link', 'set', this.#cable, 'up'])
  }
}
