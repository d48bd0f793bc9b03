/** The memory budget of a node that was given none. */
import { totalmem } from 'node:os'
import { getHeapStatistics } from 'node:v8'

/**
 * Half of the least of them. Records lie in V8's heap, which ends at 4 GiB by default on whatever
 * machine. A cgroup without a limit is told as 0, as undefined or as 2^64.
 */
export function defaultBudgetBytes (
  limitsBytes = [process.constrainedMemory(), totalmem(), getHeapStatistics().heap_size_limit]
): number {
  return Math.floor(Math.min(...limitsBytes.filter(bytes => bytes > 0)) / 2)
}
