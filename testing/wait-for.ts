/** Waiting for conditions. */
import { setTimeout as sleep } from 'node:timers/promises'

const POLL_MS = 2

/**
 * Polls until the condition holds, and names it if it never does. The deadline is far above what a
 * slow machine needs, and only ends a test that hangs.
 */
export async function waitFor (
  condition: () => boolean | Promise<boolean>,
  what: string,
  deadlineMs = 20_000
): Promise<void> {
  const start = performance.now()
  while (!await condition()) {
    if (performance.now() - start > deadlineMs) {
      throw new Error(`timed out after ${deadlineMs} ms waiting for ${what}`)
    }
    await sleep(POLL_MS)
  }
}
