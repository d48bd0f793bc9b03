/**
 * The tokens that order the deliveries of a key (SPEC C38): term, member and batch number.
 *
 * Each part is decimal and has a fixed width, so tokens compare as text under any collation. The
 * dashes keep databases and spreadsheets from taking a token for a number and rounding it.
 */

/** The token of a shard's changes in one batch. */
export type TokenOf = (shard: number) => string

/**
 * The tokens of each batch that has resets. The deletes for `knownKeys` are created later, and need
 * them.
 */
export const tokensOfBatch = new WeakMap<object, TokenOf>()

/**
 * @param member a 32-bit number that distinguishes two members that got the same term in a
 *   partition
 */
export function deliveryToken (term: number, member: number, batch: number): string {
  return `${padded(term, 16)}-${padded(member, 10)}-${padded(batch, 12)}`
}

function padded (count: number, digits: number): string {
  return String(count).padStart(digits, '0')
}
