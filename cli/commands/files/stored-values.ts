import type { StoredValues } from '../../../connectors/files/column-types.js'
import { MillpondError, PermissionError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'

/**
 * Samples the first records of a cache, so that the next file of a feed keeps the types of its
 * fields. Returns one value for each field that holds only numbers or only strings. A cache that
 * cannot be read may still accept writes, so a failure only ends the sample.
 */
export async function storedValuesOf (
  cache: Cache,
  warn: (message: string) => void
): Promise<StoredValues> {
  const [values, mixed] = [new Map<string, string | number>(), new Set<string>()]
  let records = 0
  try {
    for await (const { fields } of cache.scan()) {
      for (const [name, value] of Object.entries(fields)) {
        if (value === '' || (typeof value !== 'string' && typeof value !== 'number')) continue
        if (typeof values.getOrInsert(name, value) !== typeof value) mixed.add(name)
      }
      if (++records === limits.maxTypeSampleRecords) break
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
    // The role `writer` may not read.
    if (!(error instanceof PermissionError)) {
      warn(`the types of the columns are not checked against the cache: ${error.message}`)
    }
  }
  return new Map(values.entries().filter(([name]) => !mixed.has(name)))
}
