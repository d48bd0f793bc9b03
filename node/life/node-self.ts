/**
 * This node as the others know it. An operator may change its place (placing.ts). Its weight and
 * its id change when it leaves: placement gives nothing to a node of weight 0, and a node whose
 * name another process has goes on under an id that no other process has.
 */
import type { Limits } from '../../engine/limits.js'
import type { PlaceChange } from '../../pubsub/requests/place-protocol.js'
import type { NodePlace } from '../../pubsub/requests/status-protocol.js'
import type { NodeIncarnation } from '../../replication/membership/heartbeat.js'
import { DRAINED_WEIGHT, type Place } from '../../replication/membership/placement.js'
import type { Locality } from '../../replication/places/nearness.js'

export class NodeSelf implements Place, NodeIncarnation {
  /** The name that the node was opened with. */
  readonly name: string
  readonly incarnation: number
  zone: string | undefined
  host: string | undefined
  #id: string
  #weight: number
  #isDrained = false
  #isLeaving = false

  constructor (
    name: string,
    incarnation: number,
    { weight, zone, host }: Locality & { readonly weight: number }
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

  /** The effective weight, as used in heartbeats and for placement. */
  get weight (): number {
    if (this.#isLeaving) return 0
    return this.#isDrained ? DRAINED_WEIGHT : this.#weight
  }

  /** The placement settings, as an operator has set them. */
  get place (): NodePlace {
    const { zone, host } = this
    return {
      weight: this.#weight,
      ...zone !== undefined && { zone },
      ...host !== undefined && { host },
      isDrained: this.#isDrained
    }
  }

  change ({ weight, zone, host, isDrained }: PlaceChange): void {
    this.#weight = weight ?? this.#weight
    this.#isDrained = isDrained ?? this.#isDrained
    if (zone !== undefined) this.zone = zone ?? undefined
    if (host !== undefined) this.host = host ?? undefined
  }

  /** Sets the weight to 0, so that placement assigns this node no placement group. */
  markLeaving (): void {
    this.#isLeaving = true
  }

  /**
   * Leaves the name to another process, and continues under an id that is unique to this
   * incarnation.
   */
  giveUpName ({ maxLostNameChars }: Limits): void {
    this.#id = `${this.name.slice(0, maxLostNameChars)}-${this.incarnation.toString(36)}`
  }
}
