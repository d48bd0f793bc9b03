/** How a cluster of the suite is made. */
import type { Whereabouts } from '../replication/places/nearness.js'
import type { ClientOptions } from './machines/clients.js'
import type { Users } from './network/logins.js'

export interface ClusterOptions {
  readonly nodes: readonly string[]
  readonly replicas?: number
  /** Of the cache. Default: as `millpond node` has it, and so for the next two. */
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  readonly memoryMib?: number | undefined
  /** Default: as `millpond node` has it, so that no round begins within a run. */
  readonly scrubPeriodMs?: number
  readonly durability?: 'sync' | 'async' | undefined
  /** The zone and host of each node. Default: none. */
  readonly placeOf?: (name: string) => Whereabouts
  /** Whether nodes keep their data in memory only. */
  readonly inMemory?: boolean
  /**
   * Of these nodes the data lies on a disk of its own that can be full, and fail. They sync each
   * commit: what is durable there outlives a power cut.
   */
  readonly smallDisks?: readonly string[]
  /** This node has a network of its own where that can be made, with a cable that can be pulled. */
  readonly cabled?: string
  /** How far the wall clocks of nodes are ahead at their start, in milliseconds, by name. */
  readonly clocks?: Readonly<Record<string, number>>
  /** Modules that each node loads before it starts: a way to plant mistakes in it. */
  readonly imports?: readonly string[]
  /** Programs that use the cluster; the load is spread over them. Default: one. */
  readonly clients?: readonly ClientOptions[]
  /** Whether servers demand TLS, and give each process the least that it needs. */
  readonly isSecure?: boolean
  /** Whether it shares its cache with a region behind a leaf node, which the scenario starts. */
  readonly hasFarRegion?: boolean
  /** Default 1. */
  readonly servers?: number
  /** The one server that a node or client knows. Default: each knows all of them. */
  readonly serverOf?: (name: string) => number
}

export interface StartOptions {
  /** The name under which the data stands. Default: that of the node. */
  readonly folder?: string
  /** For so long the process gets a tenth of a processor. Default 0. */
  readonly slowMs?: number
  /** Bytes per second that it fetches from each peer. Default: no limit. */
  readonly repairPeerRate?: number
}

export const USUAL_CLIENTS: readonly ClientOptions[] = [{ name: 'client' }]

/** The first client also forgets stores. */
export function usersOf (
  { nodes, clients = USUAL_CLIENTS, isSecure }: ClusterOptions
): Users | undefined {
  if (isSecure !== true) return undefined
  const users = new Map(nodes.map(name => [name, ['node']] as const)) as Users
  return new Map([...users,
    ...clients.map(({ name }, i) =>
      [name, i === 0 ? ['admin'] as const : ['writer', 'reader'] as const] as const
    )])
}
