/** A curve: what one kind of work costs at several sizes, and the bounds that it has to keep. */
import { atMost, type Target } from '../measure.js'

/** Each name ends with its unit. Every point that has noted turns also gets those of pauses.ts. */
export type Costs = Readonly<Record<string, number>>

/** One bound is on our own work, and one on all that keeps the event loop. */
export const SHORT_TURNS: Costs = { ownMs: 10, pauseMs: 50 }

export interface Curve {
  readonly name: string
  /** Ascending. */
  readonly sizes: readonly number[]
  /** @param scale divides amounts other than the size, in a quick run */
  measure(size: number, scale: number): Costs | Promise<Costs>
  /** At every size. */
  readonly most?: Costs
  /** At the last size, over the first. */
  readonly mostRatio?: Costs
}

export interface Series {
  readonly name: string
  readonly sizes: readonly number[]
  readonly values: readonly number[]
  /** Decades of cost for a decade of size: 0 is flat, 1 is linear. NaN for a single size. */
  readonly slope: number
}

/** @param points one for each size */
export function judgeCurve (
  { name, sizes, most = {}, mostRatio = {} }: Omit<Curve, 'measure'>,
  points: readonly Costs[]
): { series: Series[], targets: Target[] } {
  const valuesOf = (cost: string): number[] => points.map(point => point[cost] ?? NaN)
  const series = Object.keys(points[0] ?? {}).map(cost => {
    const values = valuesOf(cost)
    const slope = Math.log(ratioOf(values)) / Math.log(ratioOf(sizes))
    return { name: `${name}: ${cost}`, sizes, values, slope }
  })
  const targets = [
    ...Object.entries(most).map(([cost, bound]) =>
      atMost(`${name}: ${cost}`, Math.max(...valuesOf(cost)), bound)
    ),
    ...Object.entries(mostRatio).map(([cost, bound]) =>
      atMost(`${name}: ${cost}, ${sizes.at(-1)} / ${sizes[0]}`, ratioOf(valuesOf(cost)), bound)
    )
  ]
  return { series, targets }
}

function ratioOf (values: readonly number[]): number {
  return (values.at(-1) ?? NaN) / (values[0] ?? NaN)
}
