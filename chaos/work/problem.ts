/** A mistake that a run has shown, and the class of the check that found it. */
export interface Problem {
  /**
   * `always`: an answer that must never be given, under any fault. `eventually`: something that had
   * to happen, and did not. `at the end`: the final records contradict the acknowledged writes.
   */
  readonly check: 'always' | 'eventually' | 'at the end'
  readonly what: string
}

/** A lost shard means thousands of lost records, and the first few are enough to show it. */
const MAX_PER_CHECK = 50

export function problemsOf (check: Problem['check'], found: readonly string[]): Problem[] {
  const listed = found.slice(0, MAX_PER_CHECK)
  if (found.length > listed.length) listed.push(`and ${found.length - listed.length} more like these`)
  return listed.map(what => ({ check, what }))
}

/** Only all increments together prove a wrong sum, and there may be thousands. */
const MAX_EXCERPT_LINES = 16

/** Appends the lines of the history that prove a violation to its message. */
export function withExcerpt (mistake: string, lines: readonly string[]): string {
  const more = lines.length > MAX_EXCERPT_LINES ? [`(${lines.length - MAX_EXCERPT_LINES} earlier lines)`] : []
  return [mistake, ...more, ...lines.slice(-MAX_EXCERPT_LINES)].join('\n    ')
}
