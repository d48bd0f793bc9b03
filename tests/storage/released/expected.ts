/**
 * What the committed data directories contain. It follows from the writes in write.mjs, which also
 * checks it against the release that wrote them. Never change it to make a test pass.
 */
export type Records = Readonly<Record<string, Readonly<Record<string, unknown>>>>

export const HOUR_MS = 3_600_000
export const DAY_MS = 24 * HOUR_MS
/** What the clock of the writers showed when they started. */
export const WRITTEN_MS = Date.UTC(2024, 0, 1)

/** The event times of writes and deletes that name one. */
export const EVENT_MS = WRITTEN_MS - 5 * DAY_MS
/** That of the oldest of so many deletes that the shard has forgotten its name. */
export const FORGOTTEN_MS = WRITTEN_MS - 100 * DAY_MS

export const ITEMS = 120
export const RESTARTS = 40

export function itemOf (i: number): Records[string] {
  return { number: i, text: `item ${i} `.repeat(30) }
}

/** The records of a single node, from one hour to one day after WRITTEN_MS. */
export const RECORDS: Records = {
  ...Object.fromEntries(Array.from({ length: ITEMS }, (_, i) => [`item-${i}`, itemOf(i)])),
  values: {
    text: 'Grüße, 世界 🐟',
    empty: '',
    whole: 42,
    negative: -7,
    large: 2 ** 53 - 1,
    fraction: 2.55,
    yes: true,
    nothing: null,
    bytes: Uint8Array.of(0, 1, 255),
    nested: { list: [1, 'two', [3], { four: null }] }
  },
  'schlüssel/🔑': { found: true },
  kinds: {
    name: 'all kinds',
    views: 12.5,
    tags: [true, 7, 'again', 'kept', 'late'],
    highest: 9,
    lowest: -3,
    stock: 'tenth'
  },
  merged: { first: 1, second: 2 },
  replaced: { after: true },
  unset: { kept: 1 },
  recounted: { views: 2 },
  dated: { price: 10 },
  'purged-field': { kept: 1 },
  expiring: { lasting: 1, forTwoDays: 2 },
  restarted: { life: RESTARTS - 1, counted: 12 },
  latest: { isLatest: true }
}

/** What the groups that had read everything have not seen: null stands for a delete. */
export const UNREAD: Readonly<Record<string, Records[string] | null>> = {
  kinds: RECORDS['kinds'] ?? {},
  latest: { isLatest: true },
  'deleted-last': null
}

/** The records of two replicas that were stopped in different states, once they have met again. */
export const CLUSTER_RECORDS: Records = {
  shared: { views: 1111, tags: ['from a', 'from b', 'kept'], highest: 8, ofA: 1, ofB: 2 },
  'only-a': { on: 'a' },
  'only-b': { on: 'b' },
  untouched: { same: true }
}

/** The keys of `schema-1/spread`, each with the fields `{ n: 1 }`. */
export const SPREAD_KEYS = Array.from({ length: 1000 }, (_, n) => `k${n}`)
