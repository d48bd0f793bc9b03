/**
 * Helpers that the contract suites share with the tests of the project. The suites run under any
 * test runner: they declare their tests through a DeclareTest function and assert with node:assert,
 * so a failing test rejects with an AssertionError, which every runner reports.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Store, StoreBatch, StoredShard } from '../../storage/store.js'

/**
 * Declares one test. Pass `test` of node:test or Vitest, or `it` of Mocha or Jest. AVA needs an
 * assertion of its own:
 *
 * ```ts
 * test: (title, run) => test(title, async t => { await run(); t.pass() })
 * ```
 *
 * The tests of a suite share nothing and may run at the same time.
 */
export type DeclareTest = (title: string, run: () => Promise<void>) => unknown

/* Waiting for conditions. */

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

/*
 * How long a suite waits. An adapter that loses messages or never answers would make every test
 * wait for the full timeout. So after the first timeout, the suite uses a shorter one: it has
 * failed already, and the other tests only show what else is wrong.
 *
 * Neither time is a performance requirement. A working adapter needs a fraction of the shorter one.
 */

export class SuiteTimeout {
  #ms: number
  readonly #laterMs: number

  constructor (firstMs = 5000, laterMs = 1000) {
    this.#ms = firstMs
    this.#laterMs = laterMs
  }

  /**
   * Waits until the condition holds.
   * @throws Error that names `what` on a timeout
   */
  async until (condition: () => boolean, what: string): Promise<void> {
    try {
      await waitFor(condition, what, this.#ms)
    } catch (error) {
      this.#ms = this.#laterMs
      throw error
    }
  }

  /**
   * Waits for a call to settle.
   * @throws the error of the call, or an Error that names `what` on a timeout
   */
  async settled<T> (call: Promise<T>, what: string): Promise<T> {
    const ms = this.#ms
    const over = new AbortController()
    const late = sleep(ms, undefined, { signal: over.signal }).then(() => {
      this.#ms = this.#laterMs
      throw new Error(`timed out after ${ms} ms waiting for ${what}`)
    })
    late.catch(() => undefined)
    try {
      return await Promise.race([call, late])
    } finally {
      over.abort()
    }
  }
}

/* Shorthands for writing to a Store and reading it back. */

export function bytesOf (...values: number[]): Uint8Array {
  return Uint8Array.from(values)
}

/** A batch with the parts given and nothing else. */
export function batch (parts: Partial<StoreBatch>): StoreBatch {
  return { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [], ...parts }
}

export function readAll (store: Store): StoredShard[] {
  return [...store.shards()].filter(shard => shard !== null)
}
