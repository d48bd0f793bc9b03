/**
 * The tokens that order the deliveries of a key (SPEC C38): term, member and batch number.
 *
 * Each part is decimal and has a fixed width, so tokens compare as text under any collation. The
 * dashes keep databases and spreadsheets from taking a token for a number and rounding it.
 */

/** The token of a shard's changes in one batch. */
export type TokenOf = (shard: number) => string

/** For each batch that has resets: the deletes of `knownKeys` are made after the batch. */
export const tokensOfBatch = new WeakMap<object, TokenOf>()

/** @param member a 32-bit number, for two members that were given one term in a partition */
export function deliveryToken (term: number, member: number, batch: number): string {
  return `${padded(term, 16)}-${padded(member, 10)}-${padded(batch, 12)}`
}

function padded (count: number, digits: number): string {
  return String(count).padStart(digits, '0')
}
