/**
 * Maps JSON messages to the events of a Sink (SPEC P12). The events depend only on the message, its
 * time and its position, so a message that comes again changes nothing. A message gives all its
 * events, or none.
 */
import { randomUUID } from 'node:crypto'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { checkName, type Fields, type Value } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { assertFunctions, knownOptions } from '../../engine/checks/options.js'
import { ConfigError, FutureVersionError, ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { limits } from '../../engine/limits.js'
import { systemPorts } from '../../node/system.js'
import { callBackAfter, Stage } from '../common.js'
import { timeReader } from '../files/time-formats.js'
import { parseJson, valueOfJson } from '../files/values.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { checkMappings, type MessageMapping } from './config.js'
import type { SourceMessage } from './streams.js'

const UTF8 = new TextDecoder('utf-8', { fatal: true })

/** Numbers that a double would round become strings. @throws ValueError */
function parse (bytes: Uint8Array, what: string): Value {
  if (bytes.length > limits.maxBridgeMessageBytes) {
    throw new ValueError(`${what} has more than ${limits.maxBridgeMessageBytes} bytes`)
  }
  try {
    const text = UTF8.decode(bytes)
    const value = parseJson(text) as Value
    return text.includes('"base64"') ? valueOfJson(value, limits.maxValueDepth) : value
  } catch (error) {
    throw new ValueError(`${what} is not JSON in UTF-8: ${messageOf(error)}`)
  }
}

/* Paths. */

interface Path {
  readonly text: string
  /** The last step, which names a field by default. */
  readonly name: string
  /** Undefined if the message has nothing there. */
  readonly read: (body: Value | undefined, message: SourceMessage) => Value | undefined
}

function stepInto (value: Value | undefined, step: string): Value | undefined {
  const canHave = Array.isArray(value) ? step !== 'length' : isPlainObject(value)
  return canHave && Object.hasOwn(value as object, step) ? (value as Fields)[step] : undefined
}

/** `a.b`, a JSON Pointer such as `/a/b`, or a path that begins with `$`, `$key` or `$subject`. */
function pathOf (text: string): Path {
  const isPointer = text.startsWith('/')
  const steps = isPointer
    ? text.slice(1).split('/').map(step => step.replaceAll('~1', '/').replaceAll('~0', '~'))
    : text.split('.')
  const root = !isPointer && text.startsWith('$') ? steps.shift() : '$'
  if (!isPointer && (steps.includes('') || /[[\]]/.test(text))) {
    throw new ConfigError(
      `mapping: ${describe(text)} is not a path. Write items.0.price, or a JSON Pointer such as ` +
        '/a.b for names with dots or brackets'
    )
  }
  const from = (start: Path['read']): Path => ({
    text,
    name: steps.at(-1) ?? text.slice(1),
    read: (body, message) => steps.reduce(stepInto, start(body, message))
  })
  if (root === '$') return from(body => body)
  if (root === '$subject') {
    return from((_, { subject }) => steps.length === 0 ? subject : subject.split('.'))
  }
  if (root === '$key') {
    return from((_, { key }) =>
      key && (steps.length === 0 ? textOfKey(key) : parse(key, 'the key'))
    )
  }
  throw new ConfigError(
    `mapping: ${describe(text)} must begin with $key or $subject. For a member that begins with ` +
      `$, write /${text}`
  )
}

function textOfKey (key: Uint8Array): string {
  try {
    return UTF8.decode(key)
  } catch {
    throw new ValueError('the key of the message is not UTF-8')
  }
}

function unusable (path: Path, value: Value | undefined, needed: string): never {
  throw new ValueError(
    value === undefined
      ? `the message has no ${path.text}`
      : `${path.text} must be ${needed}, got ${describe(value)}`
  )
}

/** Reads a key or an id. Colons and backslashes in parts are escaped, so that no two are equal. */
function identifierOf (given: string | readonly string[]) {
  const paths = [given].flat().map(pathOf)
  return (body: Value | undefined, message: SourceMessage): string => {
    const parts = paths.map(path => {
      const value = path.read(body, message)
      if (typeof value === 'string' && value !== '') return value
      if (Number.isSafeInteger(value)) return `${value as number}`
      return unusable(path, value, 'a text that is not empty, or an integer')
    })
    return parts.length === 1
      ? parts.join()
      : parts.map(it => it.replace(/[\\:]/g, '\\$&')).join(':')
  }
}

/** The nodes would refuse the writes too, but could not say which message they came from. */
function assertNotAhead (at: number): void {
  const aheadMs = at - systemPorts.clock.wallMs()
  if (aheadMs <= limits.maxFutureMs) return
  throw new FutureVersionError(
    `its event time is ${Math.round(aheadMs / 1000)} s ahead of the clock of the bridge`
  )
}

/* One mapping. */

function namedPaths (given: Readonly<Record<string, string>>): Array<readonly [string, Path]> {
  return Object.entries(given).map(([name, text]) => [name, pathOf(text)])
}

type Increment = Extract<SinkEvent, { increment: string }>

class Mapping {
  readonly #prefix: string
  readonly #key: ReturnType<typeof identifierOf>
  /** Whether the key can be read without the body. */
  readonly hasOuterKey: boolean
  readonly #canDateTombstones: boolean
  readonly #id: ReturnType<typeof identifierOf> | undefined
  readonly #at: Path | undefined
  readonly #readTime: ReturnType<typeof timeReader>
  readonly #sequence: Path | undefined
  /** The path of an object of fields, or that of each field. */
  readonly #fields: Path | ReadonlyArray<readonly [string, Path]>
  /** The member that is the key, if the whole message is stored. */
  readonly #keyMember: string | undefined
  readonly #counters: ReadonlyArray<readonly [string, Path | number]>
  readonly #sets: ReadonlyArray<readonly [string, Path]>
  readonly #deleteWhen: ReadonlyArray<readonly [Path, unknown]>

  /** @throws ConfigError */
  constructor (given: MessageMapping) {
    const { key, at, id, sequence, counters = {}, sets = {}, deleteWhen = {} } = given
    this.#prefix = given.keyPrefix ?? ''
    this.#key = identifierOf(key)
    this.#canDateTombstones = at === undefined || given.tombstoneAt !== undefined
    this.hasOuterKey = [key].flat().every(path => /^\$(?:key|subject)/.test(path))
    this.#id = id === undefined ? undefined : identifierOf(id)
    this.#at = at === undefined ? undefined : pathOf(at)
    const { atFormat, atZone } = given
    if (at === undefined && (atFormat ?? atZone) !== undefined) {
      throw new ConfigError('mapping: atFormat and atZone need at, the path of the event time')
    }
    try {
      this.#readTime = timeReader({ ...atFormat && { atFormat }, ...atZone && { atZone } })
    } catch (error) {
      throw new ConfigError(`mapping: ${inSettings(messageOf(error))}`, error)
    }
    this.#sequence = sequence === undefined ? undefined : pathOf(sequence)
    this.#counters = Object.entries(counters)
      .map(([name, by]) => [name, typeof by === 'number' ? by : pathOf(by)])
    this.#sets = namedPaths(sets)
    this.#deleteWhen = Object.entries(deleteWhen).map(([text, value]) => [pathOf(text), value])
    const operations = [...this.#counters, ...this.#sets]
    const { fields = operations.length === 0 ? '$' : [] } = given
    const named = typeof fields === 'string'
      ? []
      : Array.isArray(fields)
      ? fields.map(pathOf).map(path => [path.name, path] as const)
      : namedPaths(fields)
    this.#fields = typeof fields === 'string' ? pathOf(fields) : named
    this.#keyMember = given.fields === undefined && typeof key === 'string' ? key : undefined
    const names = [...named, ...operations].map(([name]) => checkName(name, limits))
    const twice = names.find((name, i) => names.indexOf(name) < i)
    if (twice !== undefined) throw new ConfigError(`mapping: it names the field ${twice} twice`)
    if (typeof fields !== 'string' && names.length === 0) {
      throw new ConfigError('mapping: it has no fields, counters or sets')
    }
  }

  /** @param body undefined for a tombstone. @throws ValueError */
  addEvents (events: SinkEvent[], body: Fields | undefined, message: SourceMessage): void {
    if (body === undefined && !this.#canDateTombstones) {
      throw new ValueError(
        `the message is a tombstone, so it has no ${this.#at?.text}. If Kafka's timestamps are ` +
          'on the same clock as that, set tombstoneAt to "timestamp"'
      )
    }
    const key = this.#prefix + this.#key(body, message)
    const { position } = message
    const isDelete = body === undefined || (this.#deleteWhen.length > 0 &&
      this.#deleteWhen.every(([path, value]) => path.read(body, message) === value))
    const at = body === undefined ? message.at : this.#timeOf(body, message)
    if (at !== undefined) assertNotAhead(at)
    if (isDelete) return void events.push(this.#deleteOf(key, at, position))

    const fields = this.#fieldsOf(body, message)
    if (fields !== undefined && this.#sequence !== undefined) {
      const sequence = this.#sequence.read(body, message)
      if (!isCount(sequence)) unusable(this.#sequence, sequence, 'an integer from 0 below 2^53')
      events.push({ key, fields, sequence, at })
    } else if (fields !== undefined) {
      events.push(
        position && at !== undefined ? { key, fields, at, position } : { key, fields, at }
      )
    }
    let isMapped = fields !== undefined
    for (const [increment, amount] of this.#counters) {
      const by = typeof amount === 'number' ? amount : amount.read(body, message)
      isMapped ||= by !== undefined
      if (by === undefined || by === null) continue
      if (typeof by !== 'number') unusable(amount as Path, by, 'a number below 2^53')
      // An id of its own lets the sink retry the increment of a message that has no position.
      const identity = this.#id === undefined && position !== undefined
        ? { position }
        : { id: this.#id?.(body, message) ?? randomUUID() }
      addIncrement(events, { key, increment, by, at, ...identity })
    }
    for (const [addTo, path] of this.#sets) {
      const value = path.read(body, message)
      isMapped ||= value !== undefined
      const given: unknown[] = Array.isArray(value) ? value : [value]
      const elements = given.filter(it => it !== null && it !== undefined)
      if (elements.some(it => typeof it === 'object')) {
        unusable(path, value, 'a text, a number, a boolean or a list of these')
      }
      if (elements.length > 0) events.push({ key, addTo, elements: elements as Element[], at })
    }
    if (!isMapped) throw new ValueError('the message has none of the mapped values')
  }

  #deleteOf (key: string, at: number | undefined, position: SourceMessage['position']): SinkEvent {
    if (at === undefined) return { key, deleted: true }
    // If producers repeat themselves, a greater offset does not mean a later event.
    if (position !== undefined && this.#id === undefined && this.#sequence === undefined) {
      return { key, deleted: true, at, position }
    }
    // Nothing orders the events of this time, so the delete ends them all.
    const next = Math.round(at * VERSION_UNITS_PER_MS) + 1
    return { key, deleted: true, at: next / VERSION_UNITS_PER_MS }
  }

  #timeOf (body: Fields, message: SourceMessage): number | undefined {
    if (this.#at === undefined) return message.at
    const value = this.#at.read(body, message)
    if (value === undefined) unusable(this.#at, value, 'a time')
    const time = this.#readTime(value)
    if (typeof time === 'number') return time
    throw new ValueError(`${this.#at.text} is not an event time: ${inSettings(time)}`)
  }

  /** @returns undefined if there are none */
  #fieldsOf (body: Fields, message: SourceMessage): Fields | undefined {
    const paths = this.#fields
    const fields: Record<string, Value> = {}
    let isEmpty = true
    if ('read' in paths) {
      const object = paths.read(body, message)
      if (!isPlainObject(object)) return unusable(paths, object, 'an object')
      if (Object.hasOwn(object, '__proto__')) throw new ValueError('__proto__ cannot be a field')
      for (const name in object) {
        if (name === this.#keyMember) continue
        fields[name] = object[name] ?? null
        isEmpty = false
      }
    } else {
      for (const [name, path] of paths) {
        const value = path.read(body, message)
        if (value === undefined) continue
        fields[name] = value
        isEmpty = false
      }
    }
    return isEmpty ? undefined : fields
  }
}

/** Two mappings may add to the same counter. The second amount would be taken for a repeat. */
function addIncrement (events: SinkEvent[], event: Increment): void {
  const { key, increment, id, by = 0 } = event
  const i = events.findIndex(it =>
    'increment' in it && it.key === key && it.increment === increment && it.id === id
  )
  if (i < 0) events.push(event)
  else events[i] = { ...event, by: by + ((events[i] as Increment).by ?? 0) }
}

/** The readers of times name the flags of `millpond ingest`. */
function inSettings (message: string): string {
  return message.replaceAll('--at-format', 'atFormat').replaceAll('--at-zone', 'atZone')
}

/** Says where a message is, for a person who has to find it. */
export function placeOf ({ subject, position }: SourceMessage): string {
  return position === undefined
    ? `on ${subject}`
    : `at offset ${position.offset} of ${position.source}, partition ${position.partition}`
}

export interface MapMessagesOptions {
  /**
   * Called and awaited for a message that cannot be used. If it throws or is not set, the stream
   * fails, and the message is not acknowledged.
   */
  readonly onFailed?: (error: Error, message: SourceMessage) => unknown
}

/**
 * Turns the messages of a KafkaSource, JetStreamSource or SubjectSource into events for a Sink.
 * With a list of mappings, each of them applies to each message.
 */
export class MapMessages extends Stage<SourceMessage, SinkEvent> {
  readonly counts = { mapped: 0, failed: 0 }
  /** 1 while `onFailed` is handling a message. */
  protected open = 0
  readonly #mappings: readonly Mapping[]
  readonly #onFailed: MapMessagesOptions['onFailed']

  /** @throws TypeError, ConfigError */
  constructor (
    mapping: MessageMapping | readonly MessageMapping[],
    options: MapMessagesOptions = {}
  ) {
    super()
    const { onFailed } = knownOptions(options, ['onFailed'], 'MapMessages')
    assertFunctions({ onFailed })
    this.#onFailed = onFailed
    this.#mappings = checkMappings(mapping).map(it => new Mapping(it))
  }

  protected get hasCapacity (): boolean {
    return this.open === 0
  }

  protected takeItem (message: SourceMessage): void {
    const events: SinkEvent[] = []
    try {
      const body = message.value && parse(message.value, 'the message')
      if (body !== undefined && !isPlainObject(body)) {
        throw new ValueError(`the message must be a JSON object, got ${describe(body)}`)
      }
      const mappings = body ? this.#mappings : this.#mappings.filter(it => it.hasOuterKey)
      if (mappings.length === 0) {
        throw new ValueError('the message is a tombstone, which needs a key from $key')
      }
      for (const mapping of mappings) mapping.addEvents(events, body, message)
    } catch (error) {
      return this.#failed(message, asError(error))
    }
    this.counts.mapped++
    for (const event of events) this.give(event)
  }

  #failed (message: SourceMessage, error: Error): void {
    this.counts.failed++
    if (this.#onFailed === undefined) throw new ValueError(`${placeOf(message)}: ${error.message}`)
    this.open++
    callBackAfter(Promise.resolve(this.#onFailed(error, message)), failure => {
      this.open--
      if (failure) this.destroy(failure)
      this.proceed()
    })
  }
}
