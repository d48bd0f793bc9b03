/**
 * The most bytes that an entry holds beside its fields (record/entry-bytes.ts): the key; five
 * version-times (version, stamp, write time, expiry, late event) of at most 9 bytes; and its marks,
 * the number of its shape and the lengths of its parts. Checks of values and the relations between
 * bounds both go by it.
 */
export function maxOverheadBytes ({ maxKeyBytes }: { readonly maxKeyBytes: number }): number {
  return maxKeyBytes + 64
}
