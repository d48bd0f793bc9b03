/**
 * Ballast: large records for faults that the normal load would not trigger. The oracle does not
 * check them.
 */
import { randomBytes } from 'node:crypto'
import type { ScenarioContext } from '../scenario.js'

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
