import { totalmem } from 'node:os'
import { getHeapStatistics } from 'node:v8'

/**
 * The default memory budget: half of the lowest of these limits. Records live in V8's heap, which
 * by default ends at 4 GiB whatever the machine. A cgroup without a limit reports 0, undefined or
 * 2^64.
 */
export function defaultBudgetBytes (
  limitsBytes = [process.constrainedMemory(), totalmem(), getHeapStatistics().heap_size_limit]
): number {
  return Math.floor(Math.min(...limitsBytes.filter(bytes => bytes > 0)) / 2)
}
