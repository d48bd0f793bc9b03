/**
 * Calls on a cache with a schema, as the compiler judges them. Nothing here runs: `npm run check`
 * fails when a line is no error that is marked as one, or the other way round.
 */
import type { Batch, Cache, Change, Fields, Handler, MillpondClient, MillpondNode, Schema, Value,
  WatchedBatch } from '../../../index.js'

type Same<A, B> = [A] extends [B] ? [B] extends [A] ? true : false : false
function same<A, B> (_: Same<A, B>): void {}

export async function typed (node: MillpondNode, client: MillpondClient): Promise<void> {
  const cache = node.cache('offers', {
    price: 'register',
    name: 'register',
    views: 'counter',
    tags: 'set',
    best: 'min',
    top: 'max',
    position: 'sequenced'
  })
  same<
    typeof cache,
    ReturnType<
      typeof client.cache<
        {
          readonly price: 'register',
          readonly name: 'register',
          readonly views: 'counter',
          readonly tags: 'set',
          readonly best: 'min',
          readonly top: 'max',
          readonly position: 'sequenced'
        }
      >
    >
  >(true)

  const fields = await cache.get('k')
  if (fields === undefined) return
  same<typeof fields.price, Value | undefined>(true)
  same<typeof fields.views, number | undefined>(true)
  same<typeof fields.tags, ReadonlyArray<string | number | boolean> | undefined>(true)
  same<typeof fields.best, number | undefined>(true)
  same<typeof fields.position, Value | undefined>(true)
  // @ts-expect-error no such field
  String(fields.colour)
  const [one] = await cache.getMany(['k'])
  same<typeof one, typeof fields | undefined>(true)
  for await (const record of cache.scan()) {
    same<typeof record.fields.views, number | undefined>(true)
  }

  await cache.put('k', { price: 1 }, { ttlMs: 1000, at: new Date(), ack: 'majority' })
  await cache.replace('k', { price: { nested: [1] }, name: null })
  // @ts-expect-error a counter is no register
  await cache.put('k', { views: 1 })
  // @ts-expect-error neither is a sequenced field
  await cache.replace('k', { position: 1 })
  // @ts-expect-error a field the schema does not have
  await cache.put('k', { colour: 'red' })
  // @ts-expect-error not a value
  await cache.put('k', { price: new Date() })

  await cache.increment('k', 'views', 2, { ack: 2 })
  await cache.addToSet('k', 'tags', ['x', 1, true])
  await cache.removeFromSet('k', 'tags', 'x')
  await cache.raiseTo('k', 'top', 1)
  await cache.lowerTo('k', 'best', 1)
  // @ts-expect-error a register is no counter
  await cache.increment('k', 'price')
  // @ts-expect-error a counter is no set
  await cache.addToSet('k', 'views', 1)
  // @ts-expect-error null is no element
  await cache.addToSet('k', 'tags', null)
  // @ts-expect-error a minimum is no maximum
  await cache.raiseTo('k', 'best', 1)
  // @ts-expect-error a maximum is no minimum
  await cache.lowerTo('k', 'top', 1)
  await cache.increment('k', 'views', 1, { at: 5 })
  // @ts-expect-error elements do not expire
  await cache.addToSet('k', 'tags', 'x', { ttlMs: 5 })
  await cache.hasElement('k', 'tags', 'x')
  // @ts-expect-error a register is no set
  await cache.hasElement('k', 'price', 'x')

  await cache.unset('k', ['views', 'price'])
  // @ts-expect-error a field the schema does not have
  await cache.unset('k', ['colour'])
  await cache.patch('k', {
    price: { value: 2.6, at: 5 },
    name: { value: undefined },
    position: { value: 5, sequence: 1234 }
  })
  // @ts-expect-error a sequenced field wants its number
  await cache.patch('k', { position: { value: 5 } })
  // @ts-expect-error a register takes none
  await cache.patch('k', { price: { value: 5, sequence: 1 } })
  // @ts-expect-error counters cannot be set
  await cache.patch('k', { views: { value: 5 } })

  await cache.update('k', current => ({ price: (current?.views ?? 0) + 1 }))
  await cache.update('k', () => null)
  // @ts-expect-error only registers can be put
  await cache.update('k', () => ({ views: 1 }))

  // @ts-expect-error not a kind
  node.cache('offers', { price: 'number' })
}

export async function open (node: MillpondNode): Promise<void> {
  const cache: Cache = node.cache('offers')
  await cache.put('k', { anything: 1 })
  await cache.increment('k', 'whatever')
  await cache.patch('k', { a: { value: 1, at: 2 }, b: { value: 1, sequence: 2 } })
  const fields = await cache.get('k')
  same<typeof fields, { readonly [name: string]: Value } | undefined>(true)
  // @ts-expect-error not a patch
  await cache.patch('k', { a: 1 })
}

const OFFER = { price: 'register', views: 'counter', tags: 'set', position: 'sequenced' } as const
type Offer = typeof OFFER

/** SPEC U4 */
export async function changes (cache: Cache<Offer>, plain: Cache): Promise<void> {
  for await (const batch of cache.consume({ group: 'g' })) {
    same<typeof batch, Batch<Offer>>(true)
    for (const change of batch.changes) {
      same<typeof change, Change<Offer>>(true)
      same<typeof change.fields.views, number | undefined>(true)
      // @ts-expect-error no such field
      String(change.fields.colour)
    }
  }
  for await (const batch of cache.watch()) {
    same<typeof batch, WatchedBatch<Offer>>(true)
    same<typeof batch.changes[number]['fields']['views'], number | undefined>(true)
  }
  cache.handle({ group: 'g' }, ({ fields }) => same<typeof fields.views, number | undefined>(true))
  const ofAny: Handler = change => change.fields['colour']
  cache.handle({ group: 'g' }, ofAny)
  // @ts-expect-error a handler of other records
  cache.handle({ group: 'g' }, (change: Change<{ views: 'set' }>) => change)
  for await (const batch of plain.consume({ group: 'g' })) {
    same<typeof batch.changes[number]['fields'], Fields>(true)
  }
}

/** SPEC U4 */
export async function queries (cache: Cache<Offer>, plain: Cache): Promise<void> {
  cache.query({ price: { lt: 2 }, views: 3 })
  await cache.queryWithin({ position: { in: [1, 2] } })
  // @ts-expect-error no such field
  cache.query({ colour: 'red' })
  // @ts-expect-error nor beside one that there is
  await cache.queryWithin({ price: 1, colour: 'red' })
  // @ts-expect-error no such operator
  cache.query({ price: { below: 2 } })
  plain.query({ colour: 'red' })
}

/** SPEC U4 */
export function widened (cache: Cache<Offer>, batch: Batch<Offer>, plain: Cache): unknown[] {
  const caches: Cache[] = [cache]
  const batches: Batch[] = [batch]
  const all: readonly Change[] = batch.changes
  // @ts-expect-error a cache without a schema promises no kinds
  const narrowed: Cache<Offer> = plain
  // @ts-expect-error nor does a cache of other kinds
  const other: Cache<{ readonly views: 'set' }> = cache
  return [caches, batches, all, narrowed, other]
}

export function widenedOfAny<S extends Schema> (cache: Cache<S>): Cache {
  return cache
}
