/**
 * The most bytes that an encoded entry takes apart from its fields (record/entry-bytes.ts). These
 * are the key, five timestamps of at most 9 bytes (version, stamp, write time, expiry and late
 * event time), the flags, the number of the field layout, and the length prefixes. Both the
 * validation of values and the consistency check of the limits use this.
 */
export function maxOverheadBytes ({ maxKeyBytes }: { readonly maxKeyBytes: number }): number {
  return maxKeyBytes + 64
}
