/** Picks the least of many numbers without sorting them: Hoare's quickselect (1961). */

/** No order in which times come puts its extremes here again and again. */
const PIVOT_AT = 0.381966

/**
 * @param count from 1 to the number of values
 * @returns a test to be asked once of each value. It passes the least `count`, of equal ones the
 *   first
 */
export function amongLeast (values: ArrayLike<number>, count: number): (value: number) => boolean {
  const parted = new Float64Array(values)
  const last = select(parted, count - 1)
  let ties = 0
  for (let i = 0; i < count; i++) if (parted[i] === last) ties++
  return value => value < last || (value === last && ties-- > 0)
}

/** The value that a sort would put in this place. None before it is greater afterwards. */
function select (values: Float64Array, place: number): number {
  for (let from = 0, to = values.length - 1; from < to;) {
    const pivot = values[from + Math.floor((to - from) * PIVOT_AT)] as number
    let [low, high] = [from, to]
    while (low <= high) {
      while ((values[low] as number) < pivot) low++
      while ((values[high] as number) > pivot) high--
      if (low > high) break
      const moved = values[low] as number
      values[low++] = values[high] as number
      values[high--] = moved
    }
    if (high < place) from = low
    if (place < low) to = high
  }
  return values[place] as number
}
