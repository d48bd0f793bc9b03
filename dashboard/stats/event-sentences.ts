/** The events of this node as sentences. They name nodes, caches and groups, and never a key. */
import { errorCodeOf } from '../../engine/base/thrown.js'
import type { MillpondEvent } from '../../node/events.js'
import { levelOf } from '../../node/observe/logger.js'
import { WATCHING } from '../../pubsub/consumer-state/scope.js'
import { counted, named } from './wording.js'

type Sentences = {
  readonly [Type in MillpondEvent['type']]?:
    | ((event: Extract<MillpondEvent, { type: Type }>) => string)
    | null
}

const code = (error: unknown): string => errorCodeOf(error) || 'see the log'

const TASKS: Partial<Record<string, string>> = {
  expiry: 'expire fields',
  tombstones: 'purge tombstones',
  roster: 'save its list of stores',
  groups: 'expire idle consumer groups',
  incarnations: 'compact old writers',
  scrub: 'compare replicas',
  split: 'split or merge a shard'
}

/** Null for an event that is logged as a change of the cluster (cluster-events.ts). */
const SENTENCES: Sentences = {
  connection: null,
  'member-left': null,
  'store-commit-failed': null,
  'store-recovered': null,
  'data-lost': it => `Cache ${it.cache} went on without the data of ${named('node', it.nodes)}`,
  'tombstones-damaged': it => `This node found damaged deletes in its store of ${it.cache}`,
  'shard-damaged': it => `This node found damage in its store of ${it.cache}`,
  'store-damaged': it =>
    `This node has to repair ${counted(it.groups.length, 'placement group')} of ${it.cache}`,
  'cold-work-failed': it =>
    `This node could not load or evict a shard of ${it.cache} (${code(it.error)})`,
  'scrub-differs': it => `The scrub found replicas of ${it.cache} that differ`,
  'scrub-repaired': it => `This node had wrong records of ${it.cache}, and repaired them`,
  'store-slow': it => `This node waited over a second for its disk (cache ${it.cache})`,
  'repair-failed': it =>
    `This node could not repair ${it.cache} with node ${it.node} (${code(it.error)})`,
  'write-failed': it => `A write of this node's program to ${it.cache} failed (${code(it.error)})`,
  'upkeep-failed': it =>
    `This node could not ${TASKS[it.work] ?? it.work} in ${it.cache} (${code(it.error)})`,
  'connection-problem': it => `NATS refused a login or permission of this node (${code(it.error)})`,
  'subscription-allowed': () => 'NATS allows a subscription again that it had refused',
  'waiting-for-nats': () => 'This node is waiting for NATS',
  'waiting-for-nodes': it => `The new cache ${it.cache} is waiting for more nodes`,
  'name-taken': () => 'Another process uses the name of this node',
  'name-lost': () => 'A newer process took the name of this node',
  'own-incarnation': () => 'Another process writes under the incarnation id of this node',
  'config-conflict': it => `Node ${it.node} runs ${it.cache} with other settings`,
  'clock-differs': it =>
    `The clock of this node is ${Math.round(Math.abs(it.aheadMs) / 1000)} s ${
      it.aheadMs > 0 ? 'ahead' : 'behind'
    }`,
  'clock-agrees': () => 'The clock of this node is right again',
  'clock-ahead': it => `Cache ${it.cache} received writes from a clock that is far ahead`,
  'timing-differs': () => 'The nodes have different heartbeat settings',
  'timing-agrees': () => 'All nodes have the same heartbeat settings again',
  'newer-release': it => `This node cannot read what a newer release wrote to ${it.cache}`,
  'drain-ended': it => `This node is stopping before it has handed over all of ${it.cache}`,
  'replicas-changed': it =>
    `Cache ${it.cache} went from ${it.before} to ${counted(it.replicas, 'replica')}`,
  'shard-large': it => `Cache ${it.cache} has very large shards, and should be split`,
  'shard-reset': it => `This node fetched a shard of ${it.cache} again in full`,
  'field-kind-conflict': it => `Writers use a field of ${it.cache} as two different kinds`,
  'update-refused': it => `This node refused an invalid update of ${it.cache}`,
  'message-refused': () => 'This node refused a message that it could not read',
  'region-link': it =>
    `The link of ${it.cache} to region ${it.region} is ${it.state === 'linked' ? 'up' : it.state}`,
  'region-failed': it =>
    `This node could not fetch ${it.cache} from region ${it.region} (${code(it.error)})`,
  'consumer-group-expired': it =>
    `The idle consumer group ${it.consumerGroup} of ${it.cache} expired`
}

/** @returns undefined for routine events, which appear only in the node's log */
export function sentenceOf (event: MillpondEvent): string | undefined {
  const sentence = SENTENCES[event.type] as ((event: MillpondEvent) => string) | null | undefined
  if (sentence !== undefined) return sentence?.(event)
  const level = levelOf(event)
  if (level !== 'warn' && level !== 'error') return undefined
  if (!('consumerGroup' in event)) return `This node logged "${event.type}"`
  return event.consumerGroup === WATCHING
    ? undefined
    : `A consumer of group ${event.consumerGroup} on this node logged "${event.type}"`
}
