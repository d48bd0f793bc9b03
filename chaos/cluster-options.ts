import type { Locality } from '../replication/places/nearness.js'
import type { ClientOptions } from './machines/clients.js'
import type { Users } from './network/logins.js'

export interface ClusterOptions {
  readonly nodes: readonly string[]
  readonly replicas?: number
  /** This and the next two default to the values of `millpond node`. */
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  readonly memoryMib?: number | undefined
  /** Default: that of `millpond node`, with which no scrub begins during a run. */
  readonly scrubPeriodMs?: number
  readonly durability?: 'sync' | 'async' | undefined
  /** The zone and host of each node. Default: none. */
  readonly placeOf?: (name: string) => Locality
  /** Whether nodes keep their data in memory only. */
  readonly inMemory?: boolean
  /**
   * Nodes that get their own small disk, which can fill up or fail. They sync each commit, so their
   * durable writes survive a power cut.
   */
  readonly smallDisks?: readonly string[]
  /** A node that gets its own network namespace, if possible, with a cable that can be pulled. */
  readonly cabled?: string
  /** How far the wall clocks of nodes are ahead at their start, in milliseconds, by name. */
  readonly clocks?: Readonly<Record<string, number>>
  /** Modules that each node loads before it starts, which can plant bugs in it. */
  readonly imports?: readonly string[]
  /** Programs that use the cluster; the load is spread over them. Default: one. */
  readonly clients?: readonly ClientOptions[]
  /** Whether the servers require TLS, and give each process minimal permissions. */
  readonly isSecure?: boolean
  /** Whether it shares its cache with a region behind a leaf node, which the scenario starts. */
  readonly hasFarRegion?: boolean
  /** Default 1. */
  readonly servers?: number
  /** The one server that a node or client knows. Default: each knows all of them. */
  readonly serverOf?: (name: string) => number
}

export interface StartOptions {
  /** The name of the data directory. Default: the name of the node. */
  readonly folder?: string
  /** For this long, the process gets only a tenth of a processor. Default 0. */
  readonly slowMs?: number
  /** Bytes per second that it fetches from each peer. Default: no limit. */
  readonly repairPeerRate?: number
}

export const DEFAULT_CLIENTS: readonly ClientOptions[] = [{ name: 'client' }]

/** The first client is an admin, because it also has to forget stores. */
export function usersOf (
  { nodes, clients = DEFAULT_CLIENTS, isSecure }: ClusterOptions
): Users | undefined {
  if (isSecure !== true) return undefined
  const users = new Map(nodes.map(name => [name, ['node']] as const)) as Users
  return new Map([...users,
    ...clients.map(({ name }, i) =>
      [name, i === 0 ? ['admin'] as const : ['writer', 'reader'] as const] as const
    )])
}
