/** Works through items, some at a time. After a failure no further one is begun. */

/** @throws the first failure, once all that were begun have ended */
export async function inLanes<T> (
  items: Iterable<T>,
  lanes: number,
  work: (item: T) => Promise<unknown>
): Promise<void> {
  const left = [...items].reverse()
  const failures: unknown[] = []
  const lane = async (): Promise<void> => {
    while (left.length > 0 && failures.length === 0) {
      await work(left.pop() as T).catch((error: unknown) => failures.push(error))
    }
  }
  await Promise.all(Array.from({ length: Math.min(lanes, left.length) }, lane))
  if (failures.length > 0) throw failures[0]
}
