/** Large records, for faults that the load alone does not bring to bear. No judge looks at them. */
import { randomBytes } from 'node:crypto'
import type { Arena } from '../scenario.js'

/** Random ones: a store compresses its blocks. */
const BALLAST_BYTES = 150_000
/** Each put may wait until its time is up. */
const MOST_BALLAST_MS = 180_000

/** Writes records until they are enough, or `most`. @returns a function that deletes them */
export async function writeBallast (
  { cluster: { cache }, truth, sleep }: Arena,
  most: number,
  isEnough: () => boolean
): Promise<() => Promise<unknown>> {
  const keys: string[] = []
  const untilMs = performance.now() + MOST_BALLAST_MS
  while (!isEnough() && keys.length < most && performance.now() < untilMs) {
    const key = `ballast${keys.length}`
    keys.push(key)
    const put = cache.put(key, { text: randomBytes(BALLAST_BYTES).toString('base64') })
    await truth.outcomeOf(`${key} put`, put)
    await sleep(50)
  }
  return () => Promise.all(keys.map(key => truth.outcomeOf(`${key} delete`, cache.delete(key))))
}
