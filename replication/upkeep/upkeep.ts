/** All background tasks of one cache on one node. They are started and stopped together. */
import { runAllSteps } from '../../engine/base/every-step.js'
import type { CacheContext } from '../contexts.js'
import type { ScrubParts } from '../scrub/scrub-context.js'
import { Scrub } from '../scrub/scrub.js'
import { WriterCompactor, type WriterCompactorParts } from './ended-lives.js'
import { Erasure, type ErasureParts } from './erasure.js'
import { ExpirySweep, type ExpirySweepParts } from './expiry-sweep.js'
import { IdleGroups, type IdleGroupsParts } from './idle-groups.js'
import { OperationCompactor } from './operation-compactor.js'
import { TombstoneCollector } from './tombstone-collector.js'

export class Maintenance {
  readonly idleGroups: IdleGroups
  readonly scrub: Scrub
  readonly erasure: Erasure
  readonly #all: ReadonlyArray<{ close(): void }>

  constructor (
    context: CacheContext,
    parts:
      & ExpirySweepParts
      & WriterCompactorParts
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
      new WriterCompactor(context, parts, shard => this.scrub.mayCopy(shard)),
      this.scrub = new Scrub(context, parts),
      this.idleGroups = new IdleGroups(context, { ...parts, cursors: parts.shards.cursors })
    ]
  }

  close (): void {
    runAllSteps(this.#all.map(work => () => work.close()))
  }
}
