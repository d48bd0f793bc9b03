/**
 * Clients and times for tests that are not about speed. A busy machine fails none of their calls,
 * and a call that keeps no other bound than the longest one hangs.
 */
import { CHAOS_CACHE, type Cluster, ClusterHealth,
  type ClusterHealthParts } from '../../../verification/chaos/cluster.js'
import { CHAOS } from '../../../verification/chaos/network-nats.js'
import type { Scope } from '../../../verification/chaos/scope.js'
import { connect, type ClientConfig, type MillpondClient, type NodeStatus,
  type OnMillpondEvent } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import '../../support/nats-server.js'
import { outcomeOf, type Outcome } from './outcome.js'

// A test that hangs is ended with a signal: its servers and nodes must end with it.

/** Far above what a slow machine needs. */
export const PATIENT = { timeoutMs: 90_000 } as const
/** A write is at every replica. */
export const EVERYWHERE = { ...PATIENT, ack: 'all' } as const
/** The longest failure timeout: longer than a test may take. */
export const NEVER_GONE = { failureTimeoutMs: 600_000 } as const

export function keysOf (count: number): string[] {
  return Array.from({ length: count }, (_, i) => `k${i}`)
}

/** It ends with the scope. */
export async function patientClient (
  scope: Scope,
  cluster: Cluster,
  config: Partial<ClientConfig> = {},
  onEvent: OnMillpondEvent = () => {}
): Promise<MillpondClient> {
  const client = await connect(
    {
      cluster: CHAOS,
      nats: { servers: [...cluster.nats.urls] },
      connectTimeoutMs: PATIENT.timeoutMs,
      ...config
    },
    { onEvent }
  )
  scope.teardown(() => client.close())
  return client
}

/** Asks again where the client takes the node for gone while it waits. */
export async function patientStatus (client: MillpondClient, node: string): Promise<NodeStatus> {
  let answer: Outcome | undefined
  await waitFor(
    async () => {
      answer = await outcomeOf(client.statusOf(node, PATIENT))
      return answer.code === 'done'
    },
    `the status of ${node}`,
    PATIENT.timeoutMs
  )
  return answer?.value as NodeStatus
}

/** Of these nodes, whoever started them. */
export function outlookOf (
  nodes: readonly string[],
  statusOf: ClusterHealthParts['statusOf']
): ClusterHealth {
  return new ClusterHealth({
    cache: CHAOS_CACHE,
    nodes: () => nodes,
    starting: new Set(),
    statusOf
  })
}
