/**
 * The workloads on typed fields, and concurrent reads of them. Each kind of field has an oracle in
 * oracle-fields.ts.
 *
 * Many writers increment and decrement the shared counters. The other counters belong to one
 * writer, which occasionally deletes them.
 */
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import type { IndexDeclaration } from '../../engine/query/query.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import { isEverywhere } from './inspection.js'
import { DOCUMENT_FIELD, elementOf, unmetCondition, wordOf, WORDS, type AfterDeleteOp,
  type DocumentChange, type FieldOp, type LoggedEvent, type TimedWrite } from './oracle-fields.js'
import { fieldKey, isExpectedError, operate, ownReplica, Writer, type CallOptions,
  type LoopPlan } from './workload-writer.js'
import { START_MS } from './world-time.js'

/**
 * Shared counters are never deleted, because a delete would also cancel increments that it had not
 * seen.
 */
export async function counters (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    for (let burst = random.pick([1, 1, 1, 8]); burst > 0; burst--) {
      const key = fieldKey(writer, 'counter', String(random.int(0, keys - 1)))
      const body = {
        field: random.pick(['n', 'n', 'm']),
        by: random.chance(0.3) ? -random.int(1, 9) : random.int(1, 99)
      }
      const done = operate<'counter'>(
        writer,
        key,
        body,
        (cache, options) =>
          body.by % 3 === 0
            ? repeated(writer, id => cache.increment(key, body.field, body.by, { ...options, id }))
            : cache.increment(key, body.field, body.by, options)
      )
      if (random.chance(0.3)) await done
    }
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

/**
 * Retries a call with the same id while its outcome is unknown, up to three attempts. After a
 * success, it calls once more half of the time. All these calls must count once (SPEC E9).
 */
async function repeated (writer: Writer, call: (id: string) => Promise<void>): Promise<void> {
  const { world: { model }, host, place } = writer
  const id = `${host.starts} ${model.fields.ops.length}`
  const random = writer.random.fork(`${place} ${id}`)
  /**
   * The error of an attempt that may have been applied. A later rejection does not undo that
   * attempt.
   */
  let open: unknown
  for (let attempt = 1;; attempt++) {
    try {
      await call(id)
      break
    } catch (error) {
      if (!(error instanceof MillpondError) || error.changed !== 'maybe') throw open ?? error
      open = error
      if (attempt === 3 || !writer.going) throw error
    }
  }
  if (!random.chance(0.5)) return
  try {
    await call(id)
  } catch {
    // The increment was applied already.
  }
}

export async function ownCounter (writer: Writer, { id, pauseMs }: LoopPlan): Promise<void> {
  const { random, host } = writer
  const key = fieldKey(writer, 'own', `${id}.${host.starts}`)
  while (writer.going) {
    const resets = random.chance(0.1)
    const body = {
      by: resets ? 0 : random.int(1, 99),
      resets,
      seen: ownReplica(writer, key)?.operates === true
    }
    await operate<'own'>(writer, key, body, (cache, options) => {
      if (!resets) return cache.increment(key, 'n', body.by, options)
      return random.chance(0.5) ? cache.delete(key, options) : cache.unset(key, ['n'], options)
    })
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

/*
 * Sets to which many writers add. Each element identifies its writer, so that it can be traced. The
 * writer later removes the element and sometimes adds it again, always after the previous operation
 * was answered. A removal is often sent from a replica that has the element, so it is known to have
 * seen the add, whichever replicas took that.
 */

const SET_FIELD = 'tags'

export async function sets (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let i = 0; writer.going; i++) {
    const key = fieldKey(writer, 'set', String(random.int(0, keys - 1)))
    const elements = Array.from(
      { length: random.pick([1, 1, 3]) },
      (_, n) =>
        random.chance(0.2)
          ? ((id * 100 + host.starts) * 10_000 + i) * 3 + n
          : `${id}.${host.starts}.${i}.${n}`
    )
    void cycleElements(writer, key, elements, pauseMs)
    await writer.sleep(random.between(0, pauseMs * 3))
  }
}

/** Adds some elements, and then removes and re-adds them one by one. */
async function cycleElements (
  writer: Writer,
  key: string,
  elements: readonly Element[],
  pauseMs: number
): Promise<void> {
  const { random } = writer
  await changeSet(writer, key, elements, true)
  // A set that only grows would dominate the run.
  for (const element of elements) {
    if (!writer.going || random.chance(0.15)) return
    await writer.sleep(random.between(0, pauseMs * random.pick([1, 10])))
    const remover = random.chance(0.5) ? replicaOf(writer, key, element) ?? writer : writer
    await inProcessOf(remover, () => changeSet(remover, key, [element], false))
    if (!writer.going || !random.chance(0.2)) continue
    await changeSet(writer, key, [element], true)
    if (random.chance(0.5)) await changeSet(writer, key, [element], false)
  }
}

/** Runs in the process of the writer's host, so that its machine tracks the unstored writes. */
function inProcessOf ({ host: { process } }: Writer, run: () => Promise<void>): Promise<void> {
  return new Promise(resolve => {
    process?.enter(() => resolve(run()))
  })
}

/** A writer at a replica of the key that has the element. */
function replicaOf (
  { world, host, random, options }: Writer,
  key: string,
  element: Element
): Writer | undefined {
  const replicas = world.hostsOf(host.cluster).map(each => new Writer(world, each, random, options))
    .filter(each => each.going && hasAll(ownReplica(each, key)?.fields?.[SET_FIELD], [element]))
  return replicas.length === 0 ? undefined : random.pick(replicas)
}

function hasAll (held: unknown, elements: readonly Element[]): boolean {
  return Array.isArray(held) && elements.every(element => held.includes(element))
}

async function changeSet (
  writer: Writer,
  key: string,
  elements: readonly Element[],
  add: boolean
): Promise<void> {
  const own = ownReplica(writer, key)
  const seen = own?.operates === true && (add || hasAll(own.fields?.[SET_FIELD], elements))
  await operate<'set'>(
    writer,
    key,
    { add, elements, seen },
    (cache, options) =>
      add
        ? cache.addToSet(key, SET_FIELD, elements, options)
        : cache.removeFromSet(key, SET_FIELD, elements, options)
  )
}

/*
 * Fields that are decided by value or by sequence number, regardless of arrival order: maxima,
 * minima and sequenced patches.
 */

export async function bounds (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'bound', String(random.int(0, keys - 1)))
    const field = random.pick(['max', 'min'] as const)
    // Values grow more extreme over time, so that any of them may be the winner.
    const value = Math.round(random.between(0, 1000) + writer.world.scheduler.nowMs) *
      (field === 'max' ? 1 : -1)
    const done = operate<'bound'>(
      writer,
      key,
      { field, value },
      (cache, options) =>
        field === 'max'
          ? cache.raiseTo(key, field, value, options)
          : cache.lowerTo(key, field, value, options)
    )
    if (random.chance(0.3)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

/**
 * Each key has one source, which many writers read. They forward its events late, out of order, and
 * sometimes twice.
 */
export async function sequenced (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, place, world: { model } } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'sequenced', String(random.int(0, keys - 1)))
    const before = model.fields.of<'sequenced'>(place, key)
    const again = before.length > 0 && random.chance(0.2)
      ? random.pick(before.slice(-10)).body
      : undefined
    const sequence = again?.sequence ??
      before.reduce((greatest, { body }) => Math.max(greatest, body.sequence), 0) + 1
    const body = again ?? { sequence, value: random.chance(0.1) ? undefined : `event ${sequence}` }
    const send = async (): Promise<void> => {
      await operate<'sequenced'>(
        writer,
        key,
        body,
        (cache, options) => cache.patch(key, { price: body }, options)
      )
    }
    const how = random.pick(['late', 'awaited', 'at once'])
    if (how === 'late') {
      void writer.sleep(random.between(0, pauseMs * 10)).then(() =>
        writer.going ? send() : undefined
      )
    } else if (how === 'awaited') await send()
    else void send()
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

/*
 * Registers with event times from the true clock. Some expire, and others are queried by their
 * indexed fields (`INDEXES`). Two events of one key have the same time only if one process writes
 * them in sequence, and then the later one wins.
 */

const UNITS_PER_MS = 1000
/** A TTL that outlasts the run, with a margin for wrong clocks. */
const LATE_TTL_MS = 3_600_000
export const SOON_TTL_MS = 4000

export const INDEXES: IndexDeclaration = { country: 'equality', price: 'range' }
export const COUNTRIES = ['France', 'Spain', 'Italy', 'Chile']

/**
 * Each record gets a time to live, or none, and one more write before or after it has expired.
 */
export async function expiring (writer: Writer, { id, pauseMs }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let i = 0; writer.going; i++) {
    const key = fieldKey(writer, 'dated', `x.${id}.${host.starts}.${i}`)
    void writeAndRevisit(writer, key)
    await writer.sleep(random.between(0, pauseMs * 3))
  }
}

async function writeAndRevisit (writer: Writer, key: string): Promise<void> {
  const { random } = writer
  const value = (): string => String(writer.world.model.fields.ops.length)
  const first = await writeTimed(writer, key, { sets: { a: value(), b: value() } }, ttlOf(writer))
  if (!random.chance(0.5)) return
  await writer.sleep(random.between(0, 1500))
  if (!writer.going) return
  const next = random.pick<Partial<TimedWrite>>([{ sets: { a: value() } }, {
    sets: { c: value() },
    clears: true
  }, { unsets: ['a'] }, { clears: true }])
  await writeTimed(
    writer,
    key,
    next,
    next.sets === undefined ? undefined : random.chance(0.5) ? ttlOf(writer) : undefined,
    false,
    first === undefined || writer.world.clocksAreRight !== true || random.chance(0.7)
      ? undefined
      : rightAfter(first.body)
  )
}

function ttlOf ({ random }: Writer): number {
  return random.chance(0.7) ? random.between(300, SOON_TTL_MS) : LATE_TTL_MS
}

/**
 * Many writers replace, update and delete these records, and move them between the values of an
 * index.
 */
export async function indexed (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'dated', `i.${random.int(0, keys * 4 - 1)}`)
    const assigned = {
      country: random.pick(COUNTRIES),
      price: random.int(0, 50),
      note: String(writer.world.model.fields.ops.length)
    }
    const done = random.chance(0.15)
      ? writeTimed(writer, key, { clears: true })
      : writeTimed(
        writer,
        key,
        { sets: assigned, clears: random.chance(0.1) },
        undefined,
        random.chance(0.2)
      )
    if (random.chance(0.3)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

async function writeTimed (
  writer: Writer,
  key: string,
  { sets: assigned = {}, unsets = [], clears = false }: Partial<TimedWrite>,
  ttlMs?: number,
  readsFirst = false,
  at = eventTime(writer, key)
): Promise<FieldOp<'dated'> | undefined> {
  const body: TimedWrite = {
    order: at.order,
    sets: assigned,
    unsets,
    clears,
    ...ttlMs === undefined
      ? {}
      : { ends: ttlMs > SOON_TTL_MS ? 'late' : 'soon', expiresMs: at.ms + ttlMs }
  }
  return await operate<'dated'>(writer, key, body, (cache, ack) => {
    const options = { ...ack, at: at.ms, ...ttlMs === undefined ? {} : { ttlMs } }
    if (unsets.length > 0) return cache.unset(key, unsets, options)
    if (Object.keys(assigned).length === 0) return cache.delete(key, options)
    if (clears) return cache.replace(key, assigned, options)
    if (!readsFirst) return cache.put(key, assigned, options)
    return cache.update(key, before => {
      assertRead(writer, key, before)
      return assigned
    }, options)
  })
}

/** Fails the run if a value that was read was never written. */
function assertRead (writer: Writer, key: string, fields: Fields | undefined): void {
  const problem = fields === undefined
    ? null
    : writer.world.model.check(writer.place, key, fields, false)
  if (problem !== null) {
    writer.world.fail('what is read was written there', `${writer.host.name} read that ${problem}`)
  }
}

interface EventTime {
  readonly ms: number
  /** Microseconds, and a half for the second event of one time. */
  readonly order: number
}

function rightAfter ({ order }: TimedWrite): EventTime {
  return { ms: START_MS + order / UNITS_PER_MS, order: order + 0.5 }
}

/** Returns an event time that no other event of the key has. */
function eventTime (writer: Writer, key: string): EventTime {
  const { world: { model, scheduler }, place } = writer
  const taken = new Set(model.fields.of<'dated'>(place, key).map(({ body }) => body.order))
  let order = Math.round(scheduler.nowMs * UNITS_PER_MS)
  while (taken.has(order)) order++
  return { ms: START_MS + order / UNITS_PER_MS, order }
}

/*
 * Counters and sets in records that were deleted once, so that their field states belong to a later
 * epoch than the first. If a replica that lacks the delete takes an operation, that operation is
 * void on all other replicas.
 */

/** Every replica must know of the delete, and of an element that is removed again. */
const ALL: readonly WriteConcern[] = ['all']

/**
 * Each incarnation of a writer creates records and deletes them. All writers then operate on those.
 */
export async function ended (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host, world: { model }, place } = writer
  for (let i = 0; i < keys && writer.going; i++) {
    const key = fieldKey(writer, 'ended', `${id}.${host.starts}.${i}`)
    const begun = await increment(writer, key, 5)
    if (begun?.outcome === 'acked') await deleteEverywhere(writer, key)
  }
  while (writer.going) {
    const keysThere = model.fields.ended(place)
    if (keysThere.length > 0) {
      const key = random.pick(keysThere)
      const done = random.chance(0.5)
        ? increment(writer, key, random.int(1, 9))
        : addAndRemove(writer, key)
      if (random.chance(0.3)) await done
    }
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

async function deleteEverywhere (writer: Writer, key: string): Promise<void> {
  const { host, world, place, options: { cache: name } } = writer
  const op = await operateAfterDelete(
    writer,
    key,
    { ends: true },
    (cache, options) => cache.delete(key, options),
    ALL
  )
  if (
    op?.outcome !== 'acked' ||
    !isEverywhere(world.replicasOf(host.cluster, name, key), ({ isDeleted }) => isDeleted)
  ) return
  await writer.sleep(world.lagMs)
  world.model.fields.end(place, key)
}

function increment (
  writer: Writer,
  key: string,
  by: number
): ReturnType<typeof operateAfterDelete> {
  return operateAfterDelete(
    writer,
    key,
    { by },
    (cache, options) => cache.increment(key, 'n', by, options)
  )
}

/** Adds an element on every replica, and usually removes it later through any replica. */
async function addAndRemove (writer: Writer, key: string): Promise<void> {
  const { random, host, world, options: { cache: name } } = writer
  const element = `${host.name}.${world.model.fields.ops.length}`
  const added = await operateAfterDelete(
    writer,
    key,
    { adds: element },
    (cache, options) => cache.addToSet(key, 'tags', [element], options),
    ALL
  )
  const isHeld = added?.outcome === 'acked' &&
    isEverywhere(
      world.replicasOf(host.cluster, name, key),
      ({ fields }) => isIn(fields?.['tags'], element)
    )
  if (!isHeld || !random.chance(0.7)) return
  await writer.sleep(random.between(world.lagMs, 2000))
  if (!writer.going) return
  await operateAfterDelete(
    writer,
    key,
    { removes: element },
    (cache, options) => cache.removeFromSet(key, 'tags', [element], options)
  )
}

function isIn (tags: unknown, element: string): boolean {
  return Array.isArray(tags) && tags.includes(element)
}

async function operateAfterDelete (
  writer: Writer,
  key: string,
  body: AfterDeleteOp,
  call: (cache: Cache, options: CallOptions) => Promise<unknown>,
  concerns?: readonly WriteConcern[]
): Promise<FieldOp<'ended'> | undefined> {
  return await operate<'ended'>(writer, key, body, call, concerns)
}

/*
 * Each key has one event log, which many writers read. They forward its events late, out of order
 * and repeatedly. Each event has a time, and an increment also has an id or a position.
 */

const ACTIONS = ['increment', 'increment', 'increment', 'increment', 'increment', 'raise', 'raise',
  'add', 'add', 'remove', 'delete'] as const
/** Long enough for a tombstone to be purged before an earlier event arrives. */
const MAX_LATE_MS = 6000

export async function events (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, place, world: { model, scheduler } } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'events', String(random.int(0, keys - 1)))
    const log = model.fields.of<'events'>(place, key)
    const event = log.length > 0 && random.chance(0.3) ? random.pick(log).body : {
      offset: log.length,
      action: random.pick(ACTIONS),
      atMs: Math.floor(START_MS + scheduler.nowMs - random.between(0, MAX_LATE_MS)),
      value: random.int(1, 99)
    }
    const done = operate<'events'>(
      writer,
      key,
      event,
      (cache, ack) => sendEvent(cache, key, event, ack)
    )
    if (random.chance(0.3)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

function sendEvent (
  cache: Cache,
  key: string,
  event: LoggedEvent,
  ack: CallOptions
): Promise<void> {
  const { offset, action, value, atMs } = event
  const options = { ...ack, at: atMs }
  switch (action) {
    case 'increment': {
      const identity = offset % 2 === 0
        ? { id: `${offset}` }
        : { position: { source: key, offset } }
      return cache.increment(key, 'n', value, { ...options, ...identity })
    }
    case 'raise':
      return cache.raiseTo(key, 'max', value, options)
    case 'add':
      return cache.addToSet(key, 'tags', elementOf(event), options)
    case 'remove':
      return cache.removeFromSet(key, 'tags', elementOf(event), options)
    case 'delete':
      return cache.delete(key, options)
  }
}

/* Edits of documents. Each inserts a unique word into a text, and may delete another word. */

export async function documents (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let round = 0; writer.going; round++) {
    if (random.chance(0.03)) {
      await acrossDelete(
        writer,
        fieldKey(writer, 'document', `deleted.${id}.${host.starts}.${round}`)
      )
    }
    const done = edit(writer, fieldKey(writer, 'document', String(random.int(0, keys - 1))))
    if (random.chance(0.8)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

function edit (
  writer: Writer,
  key: string,
  concerns?: readonly WriteConcern[]
): Promise<FieldOp<'document'> | undefined> {
  const { random, world: { model, limits } } = writer
  const { length: id } = model.fields.ops
  const body: DocumentChange = { action: 'edit', saw: [], removes: [] }
  const padding = random.chance(0.03) ? Math.min(limits.maxSequencedBytes * 1.5, 100_000) : 0
  const applyEdit = (doc: Yjs.Doc): void => {
    const [text, log] = [doc.getText('text'), doc.getMap('log')]
    const words = [...text.toJSON().matchAll(WORDS)]
    body.saw = [...log.keys()].map(Number)
    log.set(String(id), true)
    // Long words are deleted first, so that the document stays small.
    const old = words.find(([word]) => word.length > 100) ??
      (words.length > 0 && random.chance(0.4) ? random.pick(words) : undefined)
    if (old !== undefined) {
      body.removes = [Number(old[1])]
      text.delete(old.index, old[0].length)
    }
    const places = [0, ...[...text.toJSON().matchAll(WORDS)].map(it => it.index + it[0].length)]
    text.insert(random.pick(places), wordOf(id, padding))
  }
  return operate<'document'>(
    writer,
    key,
    body,
    (cache, options) => cache.edit(key, DOCUMENT_FIELD, applyEdit, options),
    concerns
  )
}

/** Deletes a document, writes to its old generation, and begins a new one. */
async function acrossDelete (writer: Writer, key: string): Promise<void> {
  const { host, random, world: { model }, options: { cache: name } } = writer
  if ((await edit(writer, key, ALL))?.outcome !== 'acked') return
  // A closed cache throws instead of rejecting.
  const old = await Promise.try(() => host.cacheOf?.(name)?.getDocument(key, DOCUMENT_FIELD))
    .catch(() => undefined)
  if (old === undefined || !writer.going) return
  const deleted = await operate<'document'>(
    writer,
    key,
    { action: 'delete', saw: [], removes: [] },
    (cache, options) => cache.delete(key, options),
    ALL
  )
  if (deleted?.outcome !== 'acked') return
  const { doc, generation } = old
  const writeOld = (): Promise<unknown> => {
    doc.clientID = random.int(1, 2 ** 30)
    doc.getText('text').insert(0, wordOf(model.fields.ops.length, 0))
    const update = yjs().encodeStateAsUpdate(doc)
    return operate<'document'>(
      writer,
      key,
      { action: 'outdated', saw: [], removes: [] },
      (cache, options) => cache.applyUpdate(key, DOCUMENT_FIELD, update, { ...options, generation })
    )
  }
  for (const step of [writeOld, () => edit(writer, key), writeOld]) {
    await writer.sleep(random.between(0, 1000))
    if (writer.going) await step()
  }
}

/*
 * Reads of all kinds during writes. Every error must be a MillpondError, and every value that is
 * read must have been written.
 */

export async function reads (writer: Writer, { pauseMs }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    try {
      await random.pick([getMany, has, hasElement, query])(writer)
    } catch (error) {
      if (!isExpectedError(writer, error, 'reading')) return
      writer.world.coverage.hit(`read ${error.code}`)
      writer.world.callFailed?.(`a read of ${writer.host.name}`, error)
    }
    await writer.sleep(random.between(0, pauseMs * 4))
  }
}

function someKeys ({ random, world: { model }, place }: Writer): string[] {
  const keys = model.fields.keys(place)
  return keys.length === 0 ? [] : Array.from({ length: random.int(1, 12) }, () => random.pick(keys))
}

async function getMany (writer: Writer): Promise<void> {
  const keys = someKeys(writer)
  const records = await writer.host.cacheOf?.(writer.options.cache).getMany(keys) ?? []
  records.forEach((fields, i) => assertRead(writer, keys[i] as string, fields))
}

async function has (writer: Writer): Promise<void> {
  const [key] = someKeys(writer)
  const found = key === undefined
    ? undefined
    : await writer.host.cacheOf?.(writer.options.cache).has(key)
  if (found !== undefined) writer.world.coverage.hit(`read has ${found}`)
}

async function hasElement (writer: Writer): Promise<void> {
  const { world: { model, coverage }, place, random } = writer
  const key = someKeys(writer).find(each => each.includes('.t.set.'))
  if (key === undefined) return
  const { body: { elements } } = random.pick(model.fields.of<'set'>(place, key))
  const found = await writer.host.cacheOf?.(writer.options.cache).hasElement(
    key,
    'tags',
    random.pick<Element>(elements)
  )
  coverage.hit(`read hasElement ${found}`)
}

/**
 * A record meets the conditions at the moment it is read. So the fields that a query hands out meet
 * them, even if the record is written meanwhile.
 */
async function query (writer: Writer): Promise<void> {
  const { random } = writer
  const from = random.int(0, 50)
  const where = random.pick([{ country: random.pick(COUNTRIES) }, {
    price: { gte: from, lt: from + 10 }
  }, { country: random.pick(COUNTRIES), price: { gte: from } }])
  const keys = new Set<string>()
  for await (
    const { key, fields } of writer.host.cacheOf?.(writer.options.cache).query(where) ?? []
  ) {
    if (writer.world.isForeign?.(key) === true) continue
    assertRead(writer, key, fields)
    const unmet = unmetCondition(fields, where)
    if (unmet !== null || keys.has(key)) {
      writer.world.fail(
        'a query gives what it asked for, once',
        `${writer.host.name}: ${key} ${unmet ?? 'came twice'}, asked was ${JSON.stringify(where)}`
      )
    }
    keys.add(key)
  }
  writer.world.coverage.hit('read query', keys.size)
}
