/** Warnings for a plan that exceeds a limit of the product, or the measured range. */
import type { Limits } from '../../engine/limits.js'
import type { NodeSituation } from './amounts.js'
import { USABLE_SHARE, type ClusterPlan } from './cluster-plan.js'
import { MEASURED_UP_TO } from './unit-costs.js'

/** The storm has failed with this many shards (docs/failures.md). */
const FAILED_SHARDS = 30_000

/** A node looks up one or two thousand cold keys a second (docs/operations.md). */
const COLD_GETS_PER_SECOND = 1000

export const formatNumber = (value: number): string => Math.round(value).toLocaleString('en-US')

/** A node's size in each dimension in which the model could stop being valid. */
export function extentOf (node: NodeSituation) {
  const share = node.heldGroups / node.groups
  return {
    regions: node.regions,
    'nodes in a region': node.nodes,
    replicas: node.replicas,
    'bytes in a record': node.recordBytes,
    indexes: node.indexes,
    'consumer groups': node.consumerGroups,
    'records on a node': node.records * share,
    'shards on a node': node.shards * share,
    'writes a second on a node': node.writesPerSecond * share,
    'writes a second in linked regions': node.regions > 1 ? node.writesPerSecond : 0,
    'gets a second on a node': node.getsPerSecond * share / node.replicas
  }
}
export type NodeExtent = ReturnType<typeof extentOf>

export function beyondMeasured ({ fullest, nodes }: ClusterPlan): string[] {
  const extent = extentOf({ ...fullest, nodes })
  const beyond = (Object.keys(extent) as Array<keyof NodeExtent>)
    .filter(name => extent[name] > MEASURED_UP_TO[name])
    .map(name =>
      `${formatNumber(extent[name])} ${name}; measured up to ${formatNumber(MEASURED_UP_TO[name])}`
    )
  if (fullest.residentShare < 1) {
    beyond.push('some shards are only on disk, which makes their reads and writes cost more')
  }
  if (fullest.regions > 1) beyond.push('regions were measured with at most 2 real nodes each')
  return beyond
}

export function beyondLimits (plan: ClusterPlan, productLimits: Limits): string[] {
  const { fits, shards, fullest } = plan
  const perShard = fullest.records / shards
  const coldGets = extentOf(fullest)['gets a second on a node'] * (1 - fullest.residentShare)
  return [
    !fits && `even with ${productLimits.maxMembers} nodes, the fullest one uses more than ` +
      `${USABLE_SHARE * 100} % of a resource`,
    fullest.replicas === 1 &&
    'with one replica, the records of a node are unavailable while it is down',
    coldGets > COLD_GETS_PER_SECOND &&
    `${formatNumber(coldGets)} gets a second from the disk of a node, if all keys are read ` +
      `equally often; a node manages about ${formatNumber(COLD_GETS_PER_SECOND)}`,
    perShard > productLimits.warnRecordsPerShard &&
    `${formatNumber(perShard)} records in a shard; above ` +
      `${formatNumber(productLimits.warnRecordsPerShard)} a node warns that the shard is too large`,
    shards >= FAILED_SHARDS &&
    `${formatNumber(shards)} shards; a small cluster with ${formatNumber(FAILED_SHARDS)} failed ` +
      'the fault test'
  ].filter(caveat => caveat !== false)
}
