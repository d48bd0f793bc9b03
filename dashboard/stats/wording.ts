/** Helpers for the wording of alerts and events. */

const LIST = new Intl.ListFormat('en')
const NUMBER = new Intl.NumberFormat('en')
const MAX_NAMES = 8

/** "a, b, and c", or the first names and how many more there are. */
export function listOfNames (names: readonly string[]): string {
  const more = names.length - MAX_NAMES
  return LIST.format(more > 0 ? [...names.slice(0, MAX_NAMES), `${more} more`] : names)
}

/** "node a", or "nodes a and b". */
export function named (noun: string, names: readonly string[]): string {
  return `${noun}${names.length === 1 ? '' : 's'} ${listOfNames(names)}`
}

/** "1 shard", or "1,024 shards". */
export function counted (count: number, noun: string): string {
  return `${NUMBER.format(count)} ${noun}${count === 1 ? '' : 's'}`
}

export function capitalized (text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}
