/**
 * A fault: it begins, lasts for a while, and has ended when `run` resolves, with every node and
 * server running that ran before.
 */
import type { ScenarioContext } from '../scenario.js'

export interface Fault {
  /** In lower case, with dashes: also the name of the scenario that has this fault alone. */
  readonly name: string
  /** The guarantee that it tests, as a sentence. */
  readonly shows: string
  /** Whether all calls must be accepted if this is the only fault. Default: false. */
  readonly refusesNothing?: boolean
  /**
   * Whether it waits for a new store to become ready while an old one is offline. Right after an
   * outage that wait would never end, because all nodes wait for the old store (SPEC R19). Default:
   * false.
   */
  readonly needsWholeCluster?: boolean
  /**
   * Whether a disk loses data. After an earlier fault that disk may hold the only copy of a write,
   * so the replicas first get time to catch up, and no loss has to be excused. Default: false.
   */
  readonly destroysDisk?: boolean
  /** Whether nodes run under libfaketime if this is the only fault. Default: false. */
  readonly setsClocks?: boolean
  /** @returns false if this machine or cluster does not support the fault, or it had no effect */
  readonly run: (context: ScenarioContext) => Promise<unknown>
}

/**
 * Picks a running node. The names are sorted, so that the choice does not depend on the order of
 * readiness.
 */
export function anyNode ({ cluster, chance }: ScenarioContext): string {
  return chance.pick([...cluster.nodes.keys()].sort())
}
