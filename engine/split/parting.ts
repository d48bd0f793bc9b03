/**
 * Partitioning updates. A child shard inherits all dots of its parent (SPEC R60), and those of
 * other keys count as superseded in it. Its state vector is thus that of its parent, or the union
 * of those of two merged siblings. Every replica arrives at the same child shards, whenever it
 * applies the change.
 */
import { filterTable, routeAt, type TombstoneTable } from '../archive/table.js'
import { decodeImported, encodeImported } from '../log/imported-tombstones.js'
import type { Limits } from '../limits.js'
import { partsOfDelta, withDependency } from '../log/premise.js'
import { type Run, runsOf } from '../log/run.js'
import { decodeUpdate, encodeUpdate } from '../log/update.js'
import type { Route } from '../topology/generations.js'
import type { Topology } from '../topology/topology.js'
import { shiftedEntry, shiftedId, shiftedVector } from './shifting.js'
import type { BlobConverter } from '../blocks/salvage.js'

/** For each route from a parent to a child, the update that holds that child's part of the runs. */
export function partitionRuns (
  runs: readonly Run[],
  parent: number,
  routes: readonly Route[],
  topology: Topology
): Uint8Array[] {
  const { generations } = topology
  const entryRoutes = runs.map(({ entries }) =>
    entries?.map(({ key }): Route => [topology.shardOf(key), generations.shiftOf(parent, key)])
  )
  return routes.map(([child, shift]) =>
    encodeUpdate(runs.flatMap(({ incarnation, clock, length, entries }, i) => {
      const own = (entries ?? [])
        .filter((_, place) => entryRoutes[i]?.[place]?.[0] === child && entryRoutes[i][place][1] === shift)
        .map(entry => shiftedEntry(entry, shift))
      return runsOf(shiftedId(incarnation, shift), clock, clock + length, own)
    }))
  )
}

/**
 * The same for a delta that a replica made before it applied the change. The delta of a current
 * shard is returned unchanged.
 * @throws UpdateRefusedError, NewerReleaseError
 */
export function partitionDelta (
  [parent, delta]: readonly [shard: number, delta: Uint8Array],
  topology: Topology,
  limits: Limits,
  routes = topology.generations.routesOf(parent)
): Array<[heir: number, delta: Uint8Array]> {
  if (!topology.isParent(parent)) return [[parent, delta]]
  const imported = decodeImported(delta)
  if (imported !== undefined) {
    return routes.map(([child, shift]) => {
      const incarnation = shiftedId(imported.incarnation, shift)
      const table = filterTable(
        imported.table,
        row => isOfShard(imported.table, row, child, topology)
      )
      return [child, encodeImported({ ...imported, incarnation, table })]
    })
  }
  const { dependency, update } = partsOfDelta(delta, limits)
  const parts = update && partitionRuns(decodeUpdate(update, limits), parent, routes, topology)
  return routes.map(([child, shift], i) => {
    const part = parts?.[i] ?? null
    if (part !== null && dependency.size === 0) return [child, part]
    return [child, withDependency({ dependency: shiftedVector(dependency, shift), update: part })]
  })
}

/** A compacted tombstone without a route may belong to any shard. */
export function isOfShard (
  table: TombstoneTable,
  row: number,
  shard: number,
  topology: Topology
): boolean {
  const route = routeAt(table, row)
  return route === undefined || topology.shardOfRoute(route) === shard
}

/** The converter for a salvage, which handles one route from a parent at a time. */
export function blobConverterFor (parent: number, route: Route, topology: Topology): BlobConverter {
  return {
    delta: (delta, limits) =>
      partitionDelta([parent, delta], topology, limits, [route])[0]?.[1] ?? delta,
    vector: vector => shiftedVector(vector, route[1])
  }
}
