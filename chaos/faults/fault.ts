/**
 * A fault: it begins, lasts for a while, and has ended when `run` resolves, with every node and
 * server running that ran before.
 */
import type { Arena } from '../scenario.js'

export interface Fault {
  /** In lower case, with dashes: also the name of the scenario that has this fault alone. */
  readonly name: string
  /** The promise that it puts to the test, as a sentence. */
  readonly shows: string
  /** Whether no call may be refused, where this fault is the only one. Default: false. */
  readonly refusesNothing?: boolean
  /**
   * Whether it waits for a new store to be ready while an old one is away. Right after an outage
   * that has no end, for all nodes wait for the old store (SPEC R19). Default: false.
   */
  readonly needsWholeCluster?: boolean
  /**
   * Whether a disk loses data. After an earlier fault that disk may be the only one with a write,
   * so the replicas catch up first. No loss has to be excused then. Default: false.
   */
  readonly destroysDisk?: boolean
  /** Where it is the only fault, nodes then run under libfaketime. Default: false. */
  readonly setsClocks?: boolean
  /** @returns false where this machine or this cluster cannot do it, or it had no effect */
  readonly run: (arena: Arena) => Promise<unknown>
}

/** One of the nodes that run. The order in which they became ready must not decide which. */
export function anyNode ({ cluster, chance }: Arena): string {
  return chance.pick([...cluster.nodes.keys()].sort())
}
