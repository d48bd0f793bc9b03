/**
 * The delivery log of a consumer group, in a file that outlives its consumers. Each change is
 * logged before its batch is committed. Replaying the log must yield a copy with the final state of
 * every record.
 *
 *   begin <consumer>                        a new consumer takes over
 *   reset <shard>                           the copy of this shard starts over
 *   show <shard> <version> <digest> <key>   a record was delivered; the digest is `-` if deleted
 *   committing                              a commit of all deliveries so far has begun
 *   commit                                  that commit has succeeded
 *
 * A new consumer resumes from the last commit. The copy is rolled back to that commit too, so
 * everything after it must be delivered again.
 *
 * Each line ends with a full stop, because a consumer may be killed in the middle of one.
 */
import { createReadStream } from 'node:fs'
import { digest64 } from '../../engine/base/hash.js'
import type { Fields } from '../../engine/base/values.js'
import { kindOfKey } from '../sim/oracle-fields.js'
import { withExcerpt } from './findings.js'

const GONE = '-'
const DELETED = ' (deleted)'
const END = ' .'
/**
 * How often a group may commit the same state of a record. It can be delivered ahead of its
 * position, two replicas can have accepted its write, or a node can return without the last
 * commits. More repeats mean that cursors go back.
 */
const MAX_COMMITS = 6

export interface DeliveredChange {
  readonly key: string
  readonly shard: number
  readonly version: number
  readonly deleted: boolean
  readonly fields: Fields
}

/** A digest of a record, which is equal if all fields are. */
export function stateOf (fields: Fields): string {
  const inOrder = Object.entries(fields).sort(([a], [b]) => a < b ? -1 : 1)
  return digest64(Buffer.from(JSON.stringify(inOrder)))
}

export function lineOf ({ key, shard, version, deleted, fields }: DeliveredChange): string {
  return line(`show ${shard} ${version} ${deleted ? GONE : stateOf(fields)} ${key}`)
}

/** @param what one of the lines listed above, without its full stop */
export function line (what: string): string {
  return `${what}${END}\n`
}

interface Copied {
  /** The line of the file that has it, from 1. */
  readonly shownAt: number
  readonly version: number
  readonly state: string
  /** The previous state, if it is unknown whether this one was committed. */
  other?: string
}

interface CommittedState extends Copied {
  /** The line of its commit. */
  readonly committedAt: number
  readonly times: number
  /** The same state, as it was committed the time before. */
  readonly earlier: CommittedState | undefined
}

/** A delivery or reset since the last successful commit. */
interface Uncommitted {
  readonly shard: number
  /**
   * Rolls it back.
   * @param isUnsure whether it may have been committed
   */
  readonly undo: (isUnsure: boolean) => void
  /** The delivered record. Its version counts only once it is committed. */
  readonly shown: readonly [key: string, copied: Copied] | undefined
  isUnsure: boolean
}

export class DeliveryLog {
  /** A message for each violation of the delivery order. */
  readonly problems: string[] = []
  /** The last consumer that took over. */
  consumer = ''
  /** How many changes that consumer received. */
  shownLast = 0
  /** Changes and resets, over all consumers. */
  shownInAll = 0
  resets = 0
  readonly #file: string
  /** By shard and key: a copy of the cache. */
  readonly #copy = new Map<number, Map<string, Copied>>()
  /** The versions that the group has committed. A reset clears those of its shard. */
  readonly #committed = new Map<number, Map<string, CommittedState>>()
  #uncommitted: Uncommitted[] = []
  #offset = 0
  #line = 0

  constructor (file: string) {
    this.#file = file
  }

  /** Reads only what was appended since the last call, because a long run has millions of lines. */
  async read (): Promise<void> {
    let rest = Buffer.alloc(0)
    for await (const chunk of createReadStream(this.#file, { start: this.#offset })) {
      const bytes = Buffer.concat([rest, chunk as Buffer])
      const end = bytes.lastIndexOf('\n') + 1
      for (const text of bytes.toString('utf8', 0, end).split('\n').slice(0, -1)) this.#take(text)
      this.#offset += end
      rest = bytes.subarray(end)
    }
  }

  #take (text: string): void {
    const shownAt = ++this.#line
    if (!text.endsWith(END)) return
    const [what, shard = '', version = '', state = '', ...key] = text.slice(0, -END.length).split(
      ' '
    )
    switch (what) {
      case 'begin':
        for (const { undo, isUnsure } of this.#uncommitted.reverse()) undo(isUnsure)
        this.#uncommitted = []
        this.consumer = shard
        this.shownLast = 0
        break
      case 'reset':
        this.#reset(Number(shard))
        break
      case 'show':
        this.#show(Number(shard), key.join(' '), { version: Number(version), state, shownAt })
        break
      case 'committing':
        for (const step of this.#uncommitted) step.isUnsure = true
        break
      case 'commit':
        for (const { shard: of, shown } of this.#uncommitted) {
          if (shown !== undefined) this.#commit(of, ...shown)
        }
        this.#uncommitted = []
        break
      default:
        throw new Error(`a line of ${this.#file} says ${what}`)
    }
  }

  #commit (shard: number, key: string, { version, state, shownAt }: Copied): void {
    const ofShard = within(this.#committed, shard)
    const before = ofShard.get(key)
    const times = before?.version === version && before.state === state ? before.times + 1 : 1
    const earlier = times > 1 && times <= MAX_COMMITS + 1 ? before : undefined
    const now = { version, state, shownAt, committedAt: this.#line, times, earlier }
    ofShard.set(key, now)
    // Other records are delivered again for each write that loses, or that leaves their fields
    // unchanged.
    if (times === MAX_COMMITS + 1 && isWrittenOnce(key)) {
      const mistake = `${key} ${times} times, and committed it each time: cursors go back`
      this.problems.push(withExcerpt(mistake, commitsOf(now)))
    }
  }

  #reset (shard: number): void {
    this.resets++
    const before = this.#copy.get(shard) ?? new Map<string, Copied>()
    this.#copy.delete(shard)
    this.#committed.delete(shard)
    // A commit after a reset covers nothing that was delivered before the reset.
    this.#uncommitted = this.#uncommitted.map(step =>
      step.shard === shard ? { ...step, shown: undefined } : step
    )
    const undo = (isUnsure: boolean): void => {
      const now = isUnsure ? this.#copy.get(shard) ?? [] : []
      const old = [...before].map(([key, copied]): [string, Copied] => [
        key,
        isUnsure ? { ...copied, other: GONE } : copied
      ])
      this.#copy.set(shard, new Map([...old, ...now]))
    }
    this.#uncommitted.push({ shard, undo, shown: undefined, isUnsure: false })
  }

  #show (shard: number, key: string, now: Copied): void {
    const before = this.#committed.get(shard)?.get(key)
    // Versions say nothing about the other kinds of fields (verification/sim/oracle-fields.ts).
    if (before !== undefined && now.version < before.version && kindOfKey(key) === undefined) {
      const mistake = `${key} in version ${now.version}, after ${before.version} was committed`
      this.problems.push(withExcerpt(mistake, [...commitsOf(before).slice(-1), deliveryOf(now)]))
    }
    const copied = within(this.#copy, shard).get(key)
    within(this.#copy, shard).set(key, now)
    const undo = (isUnsure: boolean): void => {
      if (isUnsure) now.other = copied?.state ?? GONE
      else if (copied === undefined) within(this.#copy, shard).delete(key)
      else within(this.#copy, shard).set(key, copied)
    }
    this.#uncommitted.push({ shard, undo, shown: [key, now], isUnsure: false })
    this.shownLast++
    this.shownInAll++
  }

  /**
   * @param mistake an entry of `wrong`
   * @returns that entry, with the last delivery of its record appended
   */
  withLastDelivery (mistake: string): string {
    const key = mistake.replace(DELETED, '')
    const last = [...this.#copy.values()].find(ofShard => ofShard.has(key))?.get(key)
    return withExcerpt(mistake, [last === undefined ? 'the copy lacks it' : deliveryOf(last)])
  }

  /** How many records the group has ever received, including deleted ones. */
  get size (): number {
    return [...this.#copy.values()].reduce((sum, { size }) => sum + size, 0)
  }

  /** The keys that are different, missing or extra in the copy. */
  wrong (records: ReadonlyMap<string, string>): string[] {
    const right = new Set<string>()
    const wrong: string[] = []
    for (const ofShard of this.#copy.values()) {
      for (const [key, { state, other }] of ofShard) {
        const now = records.get(key) ?? GONE
        if (state === now || other === now) right.add(key)
        else if (now === GONE) wrong.push(key + DELETED)
      }
    }
    return [...[...records.keys()].filter(key => !right.has(key)), ...wrong]
  }
}

function deliveryOf ({ shownAt, version, state }: Copied): string {
  return `line ${shownAt}: shown in version ${version}${state === GONE ? DELETED : ''}`
}

function commitsOf (last: CommittedState | undefined): string[] {
  if (last === undefined) return []
  return [...commitsOf(last.earlier), `${deliveryOf(last)}; line ${last.committedAt}: committed`]
}

/** The records of the workload `inserts`. */
const isWrittenOnce = (key: string): boolean => key.split('.', 3)[2] === 'u'

function within<T> (shards: Map<number, Map<string, T>>, shard: number): Map<string, T> {
  const found = shards.get(shard) ?? new Map<string, T>()
  shards.set(shard, found)
  return found
}
