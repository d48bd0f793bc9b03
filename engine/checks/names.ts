/** Names of clusters, caches and nodes. Each must be valid as one token of a NATS subject. */

export const MAX_NAME_CHARS = 64

const NAME = new RegExp(`^[A-Za-z0-9_-]{1,${MAX_NAME_CHARS}}$`)

export function isToken (text: string): boolean {
  return NAME.test(text)
}
