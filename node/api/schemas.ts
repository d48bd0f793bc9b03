/**
 * The requests and replies of the public API. The same schemas validate the requests, and are
 * published as JSON Schemas (openapi.ts). They check the form of a request. The cache checks the
 * rest, such as the length of a key, as it does for any program.
 */
import { describe, isPlainObject, shortened } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { BadRequestError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { API_OPERATIONS } from '../../replication/transport/subjects.js'
import { IF_FORGOTTEN } from '../cache/write-arguments.js'

export type OperationName = typeof API_OPERATIONS[keyof typeof API_OPERATIONS][number]
export type ConsumerOperation = typeof API_OPERATIONS.consume[number]

export const OPERATION_NAMES: readonly OperationName[] = Object.values(API_OPERATIONS).flat()

export function isConsumerOperation (name: string): name is ConsumerOperation {
  return (API_OPERATIONS.consume as readonly string[]).includes(name)
}

const optional = v.exactOptional
const whole = (least: number, most: number) =>
  v.pipe(v.number(), v.integer(), v.minValue(least), v.maxValue(most))
const listOf = <T extends v.GenericSchema>(item: T, most: number) =>
  v.pipe(v.array(item), v.maxLength(most))
/** Not `v.record`, which would silently drop a member named `constructor`. */
const anyObject = (description: string) =>
  v.pipe(v.custom<Record<string, unknown>>(isPlainObject), v.description(description))

const key = v.string()
const field = v.string()
const numbers = v.array(v.number())
const fields = anyObject('Values by field name. Bytes are {"$bytes": "<base64>"}.')
const where = anyObject('Conditions by field name: a value, or eq, in, lt, lte, gt, gte, contains.')
const cursors = anyObject('Cursors, which are strings, by the number of their placement group.')
const element = v.union([v.string(), v.number(), v.boolean()])
const elements = v.union([element, v.array(element)])

const acknowledged = {
  ack: optional(v.union([
    v.picklist(['in-sync', 'majority', 'all', 'durable', 'buffered']),
    v.number(),
    v.strictObject({ durable: v.number() })
  ])),
  timeoutMs: optional(v.number())
}
const dated = { at: optional(v.number()), ifForgotten: optional(v.picklist(IF_FORGOTTEN)) }
const ttlMs = optional(v.number())
const id = optional(v.string())
const position = optional(
  v.strictObject({ source: v.string(), partition: optional(v.number()), offset: v.number() })
)

/** The members of each write, on its own and as an item of `write`. */
const WRITES = {
  put: { key, fields, ...dated, ttlMs, position },
  replace: { key, fields, ...dated, ttlMs },
  patch: {
    key,
    fields: anyObject('By field name, { value?, at?, sequence? }. Without a value it is unset.'),
    ...dated
  },
  unset: { key, names: v.array(field), ...dated, position },
  delete: { key, ...dated, position },
  increment: { key, field, by: optional(v.number()), ...dated, ttlMs, id, position },
  addToSet: { key, field, elements, ...dated, id },
  removeFromSet: { key, field, elements, ...dated },
  raiseTo: { key, field, value: v.number(), ...dated },
  lowerTo: { key, field, value: v.number(), ...dated },
  applyUpdate: {
    key,
    field,
    update: v.strictObject({ $bytes: v.string() }),
    generation: optional(v.number())
  }
}

type WriteName = keyof typeof WRITES
type ObjectOf<Entries extends v.ObjectEntries> = v.InferOutput<v.ObjectSchema<Entries, undefined>>
export type WriteItem = {
  [Name in WriteName]: ObjectOf<typeof WRITES[Name]> & { op: Name }
}[WriteName]

const Done = v.strictObject({})
const Page = v.object({
  records: v.array(v.object({ key, fields, version: v.number() })),
  next: v.nullable(v.string())
})
const Change = v.object({
  key,
  fields,
  deleted: v.boolean(),
  changed: v.array(field),
  version: v.number(),
  shard: v.number(),
  token: v.string(),
  isPartial: optional(v.literal(true))
})
const errorMembers = {
  code: v.string(),
  message: v.string(),
  changed: v.picklist(['no', 'yes', 'maybe']),
  retryable: v.boolean()
}

export const ErrorReply = v.object({
  ...errorMembers,
  failures: optional(v.array(v.object({ index: v.number(), ...errorMembers })))
})

function operation<Entries extends v.ObjectEntries> (
  summary: string,
  request: Entries,
  reply: v.GenericSchema = Done
) {
  return { summary, request: v.strictObject(request), reply }
}

function singleWrite (name: WriteName, summary: string) {
  return operation(summary, { ...WRITES[name], ...acknowledged })
}

/** The longest that a poll may wait for changes. */
const MAX_API_WAIT_MS = 60_000
/** The shortest lease of a member that uses the public API. A round trip must fit into it. */
const MIN_API_LEASE_MS = 100

export function operationsOf (limits: Limits) {
  const item = v.variant(
    'op',
    Object.entries(WRITES).map(([op, members]) => v.strictObject({ op: v.literal(op), ...members }))
  ) as v.GenericSchema as v.GenericSchema<WriteItem>
  const keys = listOf(key, limits.maxKeysPerRead)
  const paged = { limit: optional(whole(1, limits.maxQueryPage)), after: v.nullish(v.string()) }
  const token = v.string()
  return {
    put: singleWrite('put', 'Set fields of a record'),
    replace: singleWrite('replace', 'Set a whole record'),
    patch: singleWrite('patch', 'Set or unset fields, each with its own time or sequence number'),
    unset: singleWrite('unset', 'Remove fields'),
    delete: singleWrite('delete', 'Remove a record'),
    increment: singleWrite('increment', 'Add to a counter'),
    addToSet: singleWrite('addToSet', 'Add elements to a set'),
    removeFromSet: singleWrite('removeFromSet', 'Remove elements from a set'),
    raiseTo: singleWrite('raiseTo', 'Raise a maximum'),
    lowerTo: singleWrite('lowerTo', 'Lower a minimum'),
    applyUpdate: singleWrite('applyUpdate', 'Merge a Yjs update into a document'),
    write: operation('Make many writes, in order and not atomically', {
      writes: listOf(item, limits.maxRecordsPerCall),
      ...acknowledged
    }),
    get: operation('Read a record', { key }, v.object({ fields: v.nullable(fields) })),
    getMany: operation(
      'Read records',
      { keys },
      v.object({ records: v.array(v.nullable(fields)) })
    ),
    scan: operation('Read a page of all records', paged, Page),
    query: operation('Read a page of the records that meet conditions', { where, ...paged }, Page),
    shardOf: operation('Get the shards of keys', { keys }, v.object({ shards: numbers })),
    describe: operation(
      'Get the layout of the cache',
      {},
      v.object({ shards: v.number(), placementGroups: v.number(), maxMessageBytes: v.number() })
    ),
    poll: operation(
      'Wait for the next batch of changes',
      {
        token: v.nullish(token),
        waitMs: optional(whole(0, MAX_API_WAIT_MS)),
        leaseMs: optional(whole(MIN_API_LEASE_MS, intervals.maxMemberAwayMs)),
        from: optional(v.union([v.picklist(['earliest', 'latest']), v.number()])),
        filter: optional(
          anyObject('Any of prefix, keys, sample, where, unmatched, fields and changedOnly.')
        ),
        batchSize: optional(whole(1, limits.maxPollLimit)),
        ratePerSecond: optional(v.number()),
        skipUnchanged: optional(v.union([v.boolean(), v.array(field)])),
        minIntervalMs: optional(v.number()),
        handlesResets: optional(v.boolean()),
        placementGroups: optional(
          v.pipe(v.array(whole(0, limits.maxGroups)), v.minLength(1), v.maxLength(limits.maxGroups))
        ),
        cursors: optional(cursors)
      },
      v.object({
        token,
        changes: v.array(Change),
        resets: numbers,
        caughtUp: numbers,
        isCaughtUp: v.boolean(),
        leastShard: v.number(),
        cursors: optional(cursors),
        part: optional(v.number()),
        hasMoreParts: optional(v.boolean())
      })
    ),
    commit: operation('Commit all batches up to a token, or the given cursors', {
      token: optional(token),
      cursors: optional(cursors)
    }),
    extend: operation('Renew the lease of a member', { token }),
    leave: operation('Leave the group, and hand the shards to the other members', { token })
  } satisfies Record<OperationName, object>
}

export type Operations = ReturnType<typeof operationsOf>
export type RequestOf<Name extends OperationName> = v.InferOutput<Operations[Name]['request']>

/** @throws BadRequestError that names the first invalid member */
export function checkRequest<T extends v.GenericSchema> (
  schema: T,
  request: object
): v.InferOutput<T> {
  const parsed = v.safeParse(schema, request, { abortEarly: true })
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  const { type, kind, expected, received, input } = issue
  const name = shortened(v.getDotPath(issue) ?? 'the request', 200)
  if (expected === 'never') throw new BadRequestError(`${name} is not a member of this request`)
  if (input === undefined) throw new BadRequestError(`${name} is missing`)
  if (type.endsWith('_length')) {
    throw new BadRequestError(`${name} must have ${expected} items, got ${received}`)
  }
  const wanted = expected ?? (kind === 'schema' ? 'an object' : 'an integer')
  throw new BadRequestError(
    `${name} must be ${type === 'custom' ? 'an object' : wanted}, got ${describe(input)}`
  )
}
