/** The lines of `millpond status` on the zones and hosts of a cache (SPEC R40). */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { isProven, type Phase } from '../../replication/membership/phase-names.js'
import type { Whereabouts } from '../../replication/places/nearness.js'
import { spreadOf } from '../../replication/places/spread.js'

interface PlacedStatus extends Whereabouts {
  readonly node: string
  readonly status: Pick<CacheStatus, 'replicas'> & {
    readonly held: ReadonlyArray<{ readonly group: number, readonly phase: string }>
  }
}

/** Empty where no node has a zone or host. */
export function describeSpread (nodes: readonly PlacedStatus[]): string {
  const copies = nodes.flatMap(({ node, status }) =>
    status.held.filter(({ phase }) => isProven(phase as Phase))
      .map(({ group }) => ({ node, group }))
  )
  const spread = spreadOf(
    nodes.map(({ node, zone, host }) => ({ id: node, zone, host })),
    [...groupedBy(copies, ({ group }) => group).values()].map(all => all.map(({ node }) => node)),
    nodes[0]?.status.replicas ?? 1
  )
  if (spread === undefined) return ''
  return [`its nodes are in ${spread.summary}`, ...spread.warnings].map(line => `${line}\n`).join(
    ''
  )
}
