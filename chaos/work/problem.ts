/** A mistake that a run has shown, and the class of the check that found it. */
export interface Problem {
  /**
   * `always`: an answer that may never be given, whatever goes on. `eventually`: something that had
   * to come, and did not. `at the end`: the final records, by all that was acknowledged.
   */
  readonly check: 'always' | 'eventually' | 'at the end'
  readonly what: string
}

/** A cluster that has lost a shard has lost thousands of records: the first ones tell of it. */
const MOST_OF_A_CHECK = 50

export function problemsOf (check: Problem['check'], found: readonly string[]): Problem[] {
  const told = found.slice(0, MOST_OF_A_CHECK)
  if (found.length > told.length) told.push(`and ${found.length - told.length} more like these`)
  return told.map(what => ({ check, what }))
}

export const EXCERPT_LINES = 8

/** A mistake in words, and below it the last lines of the history that led to it. */
export function withExcerpt (mistake: string, lines: readonly string[]): string {
  return [mistake, ...lines.slice(-EXCERPT_LINES)].join('\n    ')
}
