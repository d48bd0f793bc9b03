/**
 * The little that a contract suite needs of a test runner, so that it runs under any of them.
 *
 * A suite declares its tests through this function and asserts with node:assert: a test that
 * fails rejects with an AssertionError, which every runner reports.
 */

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
