/**
 * The interface of a fault, and the helpers that faults share. A fault has ended when its `run`
 * resolves, and every node and server that ran before must then be running again.
 */
import { randomBytes } from 'node:crypto'
import type { ScenarioContext } from './runner.js'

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

/*
 * Ballast: large records for faults that the normal load would not trigger. The oracle does not
 * check them.
 */

/** The bytes are random, because a store compresses its blocks. */
const BALLAST_BYTES = 150_000
/** Bounds the total time, because each put may block until its timeout. */
const MAX_BALLAST_MS = 180_000

/**
 * Writes records until `isEnough` returns true, but no more than `most`.
 * @returns a function that deletes them
 */
export async function writeBallast (
  { cluster: { cache }, truth, sleep }: ScenarioContext,
  most: number,
  isEnough: () => boolean
): Promise<() => Promise<unknown>> {
  const keys: string[] = []
  const untilMs = performance.now() + MAX_BALLAST_MS
  while (!isEnough() && keys.length < most && performance.now() < untilMs) {
    const key = `ballast${keys.length}`
    keys.push(key)
    const put = cache.put(key, { text: randomBytes(BALLAST_BYTES).toString('base64') })
    await truth.outcomeOf(`${key} put`, put)
    await sleep(50)
  }
  return () => Promise.all(keys.map(key => truth.outcomeOf(`${key} delete`, cache.delete(key))))
}
