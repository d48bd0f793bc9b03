/**
 * This node as the others know it. Its weight and its id change when it leaves: placement gives
 * nothing to a node of weight 0, and a node whose name another process has goes on under an id that
 * no other process has.
 */
import type { Limits } from '../../engine/limits.js'
import type { NodeLife } from '../../replication/membership/heartbeat.js'
import type { Place } from '../../replication/membership/placement.js'
import type { Whereabouts } from '../../replication/places/nearness.js'

export class NodeSelf implements Place, NodeLife {
  /** The name that its program gave it. */
  readonly name: string
  readonly incarnation: number
  readonly zone: string | undefined
  readonly host: string | undefined
  #id: string
  #weight: number

  constructor (
    name: string,
    incarnation: number,
    { weight, zone, host }: Whereabouts & { readonly weight: number }
  ) {
    this.name = name
    this.incarnation = incarnation
    this.#id = name
    this.#weight = weight
    this.zone = zone
    this.host = host
  }

  get id (): string {
    return this.#id
  }

  get weight (): number {
    return this.#weight
  }

  /** Takes no placement group from now on. */
  takeNoMore (): void {
    this.#weight = 0
  }

  /** Leaves the name to another process. */
  giveUpName ({ maxLostNameChars }: Limits): void {
    this.#id = `${this.name.slice(0, maxLostNameChars)}-${this.incarnation.toString(36)}`
  }
}
