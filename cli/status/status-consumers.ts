import type { CacheStatus, ConsumerStatus } from '../../pubsub/requests/status-protocol.js'
import type { MonitoredGroup } from '../../pubsub/admin/monitor-groups.js'
import { table } from '../table.js'

/** The consumers that run in the processes of nodes. */
export function describeConsumers (
  nodes: ReadonlyArray<{
    readonly node: string,
    readonly consumers: readonly ConsumerStatus[],
    readonly unlistedConsumers: number
  }>
): string {
  const rows = nodes.flatMap(({ node, consumers }) =>
    consumers.map(consumer => [
      node,
      consumer.cache,
      consumer.consumerGroup,
      consumer.phase,
      age(consumer.ageMs),
      String(consumer.dirtyShards),
      String(consumer.behindShards),
      String(consumer.groupsWithoutHolder),
      String(consumer.delivered),
      String(consumer.uncommitted),
      ago(consumer.deliveredAgoMs),
      ago(consumer.committedAgoMs),
      consumer.lastError === null
        ? '-'
        : `${consumer.lastError.code} ${age(consumer.lastError.agoMs)} ago`
    ])
  )
  const unlisted = nodes.map(({ node, unlistedConsumers }) =>
    describeUnlisted(unlistedConsumers, `on ${node}, of all caches`)
  ).join('')
  if (rows.length === 0) {
    return unlisted === '' ? '' : `consumers that run inside nodes\n${unlisted}`
  }
  return [
    'consumers that run inside nodes\n',
    table(
      ['node', 'cache', 'consumer group', 'phase', 'uptime', 'unread shards', 'replicas behind',
        'unavailable placement groups', 'delivered', 'uncommitted', 'last delivery', 'last commit',
        'last error'],
      rows
    ),
    unlisted
  ].join('')
}

/** Lists the consumer groups with committed cursors, and their number of shards on each node. */
export function describeConsumerGroups (
  nodes: ReadonlyArray<{ readonly node: string, readonly status: CacheStatus }>
): string {
  const byName = new Map<string, string[]>()
  for (const { node, status } of nodes) {
    for (const { name, shards } of status.consumerGroups) {
      byName.set(name, [...byName.get(name) ?? [], `${node} ${shards}`])
    }
  }
  if (byName.size === 0) return ''
  return [
    '\n',
    table(
      ['consumer group', 'shards with a commit, on each node'],
      [...byName].sort(([a], [b]) => a < b ? -1 : 1).map(([name, held]) => [name, held.join(', ')])
    ),
    ...nodes.map(({ node, status }) => describeUnlisted(status.unlistedConsumerGroups, `on ${node}`))
  ].join('')
}

/** @param byCache the consumer groups of each cache */
export function describeLags (byCache: Record<string, readonly MonitoredGroup[]>): string {
  const rows = Object.entries(byCache).flatMap(([cache, groups]) =>
    groups.map(({ name, members, pausedShards, lag, keysPerSecond, catchUpMs }) => [
      cache,
      name,
      String(members?.filter(({ isAway }) => !isAway).length ?? '?'),
      String(pausedShards),
      String(lag.keys),
      age(lag.ageMs),
      keysPerSecond?.toFixed(0) ?? '?',
      catchUpMs === null ? '-' : age(catchUpMs),
      String(lag.deletes)
    ])
  )
  const heads = ['cache', 'consumer group', 'members', 'paused shards', 'unread records', 'oldest',
    'growth/s', 'caught up in', 'unread deletes']
  return rows.length === 0 ? '' : table(heads, rows)
}

function describeUnlisted (count: number, where: string): string {
  return count === 0 ? '' : `and ${count} more ${where}\n`
}

function ago (ms: number | null): string {
  return ms === null ? 'never' : `${age(ms)} ago`
}

export function age (ms: number): string {
  const seconds = Math.floor(ms / 1000)
  if (seconds < 120) return `${seconds} s`
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`
}
