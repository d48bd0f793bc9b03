/**
 * An heir takes all dots of its parent (SPEC R60), and those of other keys stand in it as
 * superseded. So its state vector is that of its parent, or the two of merged siblings side by
 * side. Every replica comes to the same heirs, whenever it follows.
 */
import { filterTable, routeAt, type TombstoneTable } from '../archive/table.js'
import { decodeImported, encodeImported } from '../log/imported-tombstones.js'
import type { Limits } from '../limits.js'
import { partsOfDelta, withPremise } from '../log/premise.js'
import { type Run, runsOf } from '../log/run.js'
import { decodeUpdate, encodeUpdate } from '../log/update.js'
import type { Route } from '../topology/generations.js'
import type { Topology } from '../topology/topology.js'
import { shiftedEntry, shiftedId, shiftedVector } from './shifting.js'
import type { Inheriting } from '../blocks/salvage.js'

/** For each of these ways from a parent, the update that has its part of the runs. */
export function partedRuns (
  runs: readonly Run[],
  parent: number,
  routes: readonly Route[],
  topology: Topology
): Uint8Array[] {
  const { generations } = topology
  const ways = runs.map(({ entries }) =>
    entries?.map(({ key }): Route => [topology.shardOf(key), generations.shiftOf(parent, key)])
  )
  return routes.map(([heir, shift]) =>
    encodeUpdate(runs.flatMap(({ incarnation, clock, length, entries }, i) => {
      const own = (entries ?? [])
        .filter((_, place) => ways[i]?.[place]?.[0] === heir && ways[i][place][1] === shift)
        .map(entry => shiftedEntry(entry, shift))
      return runsOf(shiftedId(incarnation, shift), clock, clock + length, own)
    }))
  )
}

/**
 * The same for a delta that a replica has made before it followed. That of a shard stays as it is.
 * @throws UpdateRefusedError, NewerReleaseError
 */
export function partedDelta (
  [parent, delta]: readonly [shard: number, delta: Uint8Array],
  topology: Topology,
  limits: Limits,
  routes = topology.generations.routesOf(parent)
): Array<[heir: number, delta: Uint8Array]> {
  if (!topology.isParent(parent)) return [[parent, delta]]
  const imported = decodeImported(delta)
  if (imported !== undefined) {
    return routes.map(([heir, shift]) => {
      const incarnation = shiftedId(imported.incarnation, shift)
      const table = filterTable(
        imported.table,
        row => isOfShard(imported.table, row, heir, topology)
      )
      return [heir, encodeImported({ ...imported, incarnation, table })]
    })
  }
  const { premise, update } = partsOfDelta(delta, limits)
  const parts = update && partedRuns(decodeUpdate(update, limits), parent, routes, topology)
  return routes.map(([heir, shift], i) => {
    const part = parts?.[i] ?? null
    if (part !== null && premise.size === 0) return [heir, part]
    return [heir, withPremise({ premise: shiftedVector(premise, shift), update: part })]
  })
}

/** A compacted tombstone without a route may be of any shard. */
export function isOfShard (
  table: TombstoneTable,
  row: number,
  shard: number,
  topology: Topology
): boolean {
  const route = routeAt(table, row)
  return route === undefined || topology.shardOfRoute(route) === shard
}

/** For a salvage, which takes one way from a parent at a time. */
export function inheriting (parent: number, route: Route, topology: Topology): Inheriting {
  return {
    delta: (delta, limits) =>
      partedDelta([parent, delta], topology, limits, [route])[0]?.[1] ?? delta,
    vector: vector => shiftedVector(vector, route[1])
  }
}
