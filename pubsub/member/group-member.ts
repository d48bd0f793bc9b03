/**
 * Makes a consumer one member of its group: it reads the slices that it is assigned (SPEC C24).
 *
 *   gained   tell the holders the new term --> look for the cursors --> read
 *   lost     the program asks for its next batch --> its commits end --> forget --> tell at once
 */
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { ShardPosition } from '../consumer-state/positions.js'
import { Share, type Terms } from '../consumer-state/share.js'
import { MemberBeats } from './member-beats.js'
import type { CheckedMember } from './member-options.js'

export interface GroupMemberParts {
  readonly onNews: () => void
  readonly onLost: (shards: readonly number[]) => void
  readonly onGained: (shards: readonly number[]) => void
}

export class GroupMember {
  readonly share: Share
  readonly beats: MemberBeats
  /** As many as the program has begun. */
  readonly #commits = new Set<Promise<unknown>>()

  constructor (
    private readonly scope: ConsumerScope,
    options: CheckedMember,
    private readonly parts: GroupMemberParts
  ) {
    this.share = scope.share = new Share(scope.context.router.topology, parts.onNews)
    this.beats = new MemberBeats(scope, this.share, options, parts.onNews)
    scope.positions.readOnly(this.share)
  }

  /** Those positions of a batch that may be committed. @param then its terms */
  stillHeld (reached: readonly ShardPosition[], then: Terms | undefined): ShardPosition[] {
    const isHeld = (shard: number): boolean => this.share.has(shard, then)
    this.scope.report.commitFenced(reached.map(([shard]) => shard).filter(it => !isHeld(it)))
    return reached.filter(([shard]) => isHeld(shard))
  }

  /** No slice is given up before it ends. */
  committing (commit: Promise<void>): void {
    const ended: Promise<unknown> = commit.catch(() => {}).then(() => this.#commits.delete(ended))
    this.#commits.add(ended)
  }

  /** Call it while no batch is with the program, and no poll is waited for. */
  async follow (): Promise<void> {
    const { share, scope: { report, ending }, parts } = this
    await Promise.all(this.#commits)
    if (!share.isDue || ending.aborted) return
    const slices = share.apply()
    const [lost, gained] = [share.shardsOf(slices.lost), share.shardsOf(slices.gained)]
    parts.onLost(lost)
    if (lost.length > 0) this.beats.beat()
    if (gained.length > 0) {
      this.#announce(gained)
      parts.onGained(gained)
    }
    report.assigned(this.beats.name, gained, lost, share.shardCount)
  }

  /** A holder that misses it refuses the last member only once this one has asked there. */
  #announce (shards: readonly number[]): void {
    const { context: { router, requests }, consumerGroup, ending } = this.scope
    const groups = new Set(shards.map(shard => router.topology.groupOf(shard)))
    const request = { cache: router.cache, consumerGroup, terms: this.share.termsOf(shards) }
    for (const node of new Set([...groups].flatMap(group => router.holders(group)))) {
      requests.ask(node, 'alive', request, requests.begin({ signal: ending })).catch(() => {})
    }
  }
}
