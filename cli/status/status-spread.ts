import { groupedBy } from '../../engine/base/grouped.js'
import type { CacheStatus } from '../../pubsub/requests/status-protocol.js'
import { isInSync, type Phase } from '../../replication/membership/phase-names.js'
import type { Locality } from '../../replication/places/nearness.js'
import { spreadOf } from '../../replication/places/spread.js'

interface PlacedStatus extends Locality {
  readonly node: string
  readonly status: Pick<CacheStatus, 'replicas'> & {
    readonly held: ReadonlyArray<{ readonly group: number, readonly phase: string }>
  }
}

/** Describes the zones and hosts of a cache (SPEC R40), or nothing if no node has either. */
export function describeSpread (nodes: readonly PlacedStatus[]): string {
  const copies = nodes.flatMap(({ node, status }) =>
    status.held.filter(({ phase }) => isInSync(phase as Phase))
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
