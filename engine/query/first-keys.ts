/**
 * Selecting the first keys after a position from unsorted keys. Sorting a large shard for each page
 * would block the event loop for nearly a tenth of a second. So a sample estimates the key up to
 * which there are about as many as requested, and only those are sorted. If they are too few, the
 * range is extended.
 */

/** The sample size, which makes the estimate accurate to a few percent of all keys. */
const SAMPLE = 512
/** Extra sample keys to include, because a second pass costs more than a few surplus keys. */
const SPARE = 6
/**
 * Sampling at this stride also covers keys that were written alternately, as by several sources.
 */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2

/**
 * @param after return only keys above this one, or all if null
 * @param isWanted filters the keys. It is called for few more keys than are returned
 * @returns at most `count` keys, in ascending order
 */
export function firstKeys (
  keys: readonly string[],
  after: string | null,
  count: number,
  isWanted: (key: string) => boolean = () => true
): string[] {
  const sample = keys.length > count ? sampleOf(keys) : []
  let share = Math.ceil(count / keys.length * SAMPLE) + SPARE
  const first: string[] = []
  let from = after
  do {
    const above = from
    const end = sample.filter(key => above === null || key > above)[share]
    const next = keys.filter(key =>
      (end === undefined || key <= end) && (above === null || key > above) && isWanted(key)
    )
    for (const key of next.sort()) first.push(key)
    from = end ?? null
    share *= 2 // Fewer keys matched than the sample predicted.
  } while (from !== null && first.length < count)
  return first.slice(0, count)
}

function sampleOf (keys: readonly string[]): string[] {
  return Array.from(
    { length: SAMPLE },
    (_, i) => keys[Math.floor(i * GOLDEN_RATIO % 1 * keys.length)] as string
  ).sort()
}
