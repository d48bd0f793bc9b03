/**
 * Processes items with bounded concurrency, and starts no further item after a failure.
 * @throws the first failure, once all started items have finished
 */
export async function forEachConcurrently<T> (
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<unknown>
): Promise<void> {
  const left = [...items].reverse()
  const failures: unknown[] = []
  const worker = async (): Promise<void> => {
    while (left.length > 0 && failures.length === 0) {
      await work(left.pop() as T).catch((error: unknown) => failures.push(error))
    }
  }
  await Promise.all(Array.from({ length: Math.min(concurrency, left.length) }, worker))
  if (failures.length > 0) throw failures[0]
}
