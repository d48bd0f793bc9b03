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

/** A wrong sum is shown only by all of its increments, and those may be thousands. */
const MOST_LINES = 16

/** A mistake in words, and below it the lines of the history without which it would be none. */
export function withExcerpt (mistake: string, lines: readonly string[]): string {
  const more = lines.length > MOST_LINES ? [`(${lines.length - MOST_LINES} earlier lines)`] : []
  return [mistake, ...more, ...lines.slice(-MOST_LINES)].join('\n    ')
}
