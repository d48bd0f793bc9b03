/** Polls the status of each node that is up, while a viewer is there. */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { LocalNode } from '../../node/life/local-node.js'
import type { NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { pollPauseMs, type LiveNode } from './live-nodes.js'
import { SharedPoll, type Polled } from './shared-poll.js'

/**
 * A count visits every record in memory. A node may reuse its count for one millisecond per this
 * many entries, so that counting takes the same small share of its time at any size.
 */
const ENTRIES_PER_MS_OF_AGE = 30

export class NodeStatuses {
  /** By name and incarnation: a node that has restarted must not show its old status. */
  #polls = new Map<string, SharedPoll<NodeStatus>>()

  constructor (
    private readonly node: LocalNode,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {}

  /** By the name of the node. Starts the polls that are due. */
  read (nodes: readonly LiveNode[]): Map<string, Polled<NodeStatus>> {
    const [before, statuses] = [this.#polls, new Map<string, Polled<NodeStatus>>()]
    this.#polls = new Map()
    for (const { name, incarnation } of nodes) {
      const key = `${name} ${incarnation}`
      const poll = before.get(key) ?? this.#pollOf(name)
      this.#polls.set(key, poll)
      statuses.set(name, poll.read())
    }
    return statuses
  }

  #pollOf (name: string): SharedPoll<NodeStatus> {
    let maxCountAgeMs: number = intervals.dashboardPollMs
    const request = async (): Promise<NodeStatus> => {
      const status = await this.node.statusOf(name, { maxCountAgeMs })
      const entries = Object.values(status.caches).reduce((sum, it) => sum + it.liveEntries, 0)
      maxCountAgeMs = Math.min(
        intervals.dashboardMaxCountAgeMs,
        Math.max(intervals.dashboardTickMs, Math.round(entries / ENTRIES_PER_MS_OF_AGE))
      )
      return status
    }
    return new SharedPoll(this.clock, request, () => pollPauseMs(this.#polls.size, this.limits))
  }
}
