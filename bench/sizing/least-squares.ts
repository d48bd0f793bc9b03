/**
 * The costs, none below 0, whose sums come nearest to what was observed. Errors count relative to
 * each observation, so that an idle node weighs as much as a busy one.
 *
 * It improves one cost at a time (coordinate descent): there are about a dozen of them.
 */

export interface FitRow {
  readonly amounts: readonly number[]
  readonly observed: number
  /** The part of the observation that other costs explain. Default 0. */
  readonly explained?: number
}

const ROUNDS = 20_000

export function leastSquares (rows: readonly FitRow[]): number[] {
  const columns = (rows[0]?.amounts ?? []).map((_, unit) =>
    rows.map(({ amounts, observed }) => (amounts[unit] as number) / observed)
  )
  const left = rows.map(({ observed, explained = 0 }) => 1 - explained / observed)
  const dot = (a: readonly number[], b: readonly number[]): number =>
    a.reduce((sum, value, i) => sum + value * (b[i] as number), 0)
  const costs = columns.map(() => 0)
  for (let round = 0; round < ROUNDS; round++) {
    columns.forEach((column, unit) => {
      const cost = costs[unit] as number
      const step = Math.max(-cost, dot(column, left) / (dot(column, column) || 1))
      costs[unit] = cost + step
      column.forEach((value, i) => left[i] = (left[i] as number) - step * value)
    })
  }
  return costs
}
