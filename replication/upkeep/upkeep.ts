/** All work that a node does on a cache as time goes by, begun and ended together. */
import { everyStep } from '../../engine/base/every-step.js'
import type { CacheContext } from '../contexts.js'
import type { ScrubParts } from '../scrub/scrub-context.js'
import { Scrub } from '../scrub/scrub.js'
import { EndedLives, type EndedLivesParts } from './ended-lives.js'
import { Erasure, type ErasureParts } from './erasure.js'
import { ExpirySweep, type ExpirySweepParts } from './expiry-sweep.js'
import { IdleGroups, type IdleGroupsParts } from './idle-groups.js'
import { OperationCompactor } from './operation-compactor.js'
import { TombstoneCollector } from './tombstone-collector.js'

export class Upkeep {
  readonly idleGroups: IdleGroups
  readonly scrub: Scrub
  readonly erasure: Erasure
  readonly #all: ReadonlyArray<{ close(): void }>

  constructor (
    context: CacheContext,
    parts:
      & ExpirySweepParts
      & EndedLivesParts
      & Pick<IdleGroupsParts, 'writes'>
      & ScrubParts
      & ErasureParts
  ) {
    const sweep = new ExpirySweep(context, parts)
    const collector = new TombstoneCollector(context, parts)
    const compactor = new OperationCompactor(context, parts)
    this.#all = [
      sweep,
      collector,
      compactor,
      this.erasure = new Erasure(context, parts, () => compactor.times()),
      new EndedLives(context, parts, shard => this.scrub.mayCopy(shard)),
      this.scrub = new Scrub(context, parts),
      this.idleGroups = new IdleGroups(context, { ...parts, cursors: parts.shards.cursors })
    ]
  }

  close (): void {
    everyStep(this.#all.map(work => () => work.close()))
  }
}
