/**
 * The changes that a consumer group was shown, in a file that outlives its consumers: a line each,
 * written before the batch is committed. A copy that is kept by them has every record as it is.
 *
 *   begin <consumer>                           it takes over
 *   reset <shard>                              the copy of this shard is to begin anew
 *   show <shard> <version> <digest> <key>      a record, as it is from now on; `-` where it is gone
 *   committing                                 a commit of all that was shown so far has begun
 *   commit                                     ... and has ended
 *
 * The next consumer goes on from the last commit. The copy goes back to it as well: everything that
 * came later has to be shown again.
 *
 * Each line ends with a full stop: a consumer may be killed within one.
 */
import { createReadStream } from 'node:fs'
import { digest64 } from '../../engine/base/hash.js'
import type { Fields } from '../../engine/base/values.js'
import { kindOfKey } from '../../sim/judges/field-op.js'
import { withExcerpt } from './problem.js'

const GONE = '-'
const DELETED = ' (deleted)'
const END = ' .'
/**
 * So often a group may commit one state of a record: it is given out ahead of its turn, two holders
 * took its write, or a node is back without the last commits. More shows cursors that go back.
 */
const MOST_COMMITS = 6

export interface ShownChange {
  readonly key: string
  readonly shard: number
  readonly version: number
  readonly deleted: boolean
  readonly fields: Fields
}

/** The state of a record: equal where all fields are. */
export function stateOf (fields: Fields): string {
  const inOrder = Object.entries(fields).sort(([a], [b]) => a < b ? -1 : 1)
  return digest64(Buffer.from(JSON.stringify(inOrder)))
}

export function lineOf ({ key, shard, version, deleted, fields }: ShownChange): string {
  return line(`show ${shard} ${version} ${deleted ? GONE : stateOf(fields)} ${key}`)
}

/** @param what a line as the heading lists them, without its full stop */
export function line (what: string): string {
  return `${what}${END}\n`
}

interface Copied {
  /** The line of the file that has it, from 1. */
  readonly shownAt: number
  readonly version: number
  readonly state: string
  /** The state before, where it is not known whether this one was committed. */
  other?: string
}

interface CommittedState extends Copied {
  /** The line of its commit. */
  readonly committedAt: number
  readonly times: number
  /** The same state, as it was committed the time before. */
  readonly earlier: CommittedState | undefined
}

/** Something that was shown, or began anew, since the last commit that has ended. */
interface Uncommitted {
  readonly shard: number
  /** Takes it back. @param isUnsure whether it may have been committed */
  readonly undo: (isUnsure: boolean) => void
  /** Of the record that was shown: its versions count once they are committed. */
  readonly shown: readonly [key: string, copied: Copied] | undefined
  isUnsure: boolean
}

export class ShownRecords {
  /** Mistakes in the order of changes, in words. */
  readonly problems: string[] = []
  /** The last consumer that took over ... */
  consumer = ''
  /** ... and how many changes it was shown. */
  shownLast = 0
  /** Changes and resets, over all consumers. */
  shownInAll = 0
  resets = 0
  readonly #file: string
  /** By shard and key: a copy of the cache. */
  readonly #copy = new Map<number, Map<string, Copied>>()
  /** The versions that the group had committed; of a shard that began anew there are none. */
  readonly #committed = new Map<number, Map<string, CommittedState>>()
  #uncommitted: Uncommitted[] = []
  #offset = 0
  #line = 0

  constructor (file: string) {
    this.#file = file
  }

  /** Reads what was added to the file: half an hour of it has millions of lines. */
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
    const earlier = times > 1 && times <= MOST_COMMITS + 1 ? before : undefined
    const now = { version, state, shownAt, committedAt: this.#line, times, earlier }
    ofShard.set(key, now)
    // Other records are shown again for each write that loses, or that leaves their fields alone.
    if (times === MOST_COMMITS + 1 && isWrittenOnce(key)) {
      const mistake = `${key} ${times} times, and committed it each time: cursors go back`
      this.problems.push(withExcerpt(mistake, commitsOf(now)))
    }
  }

  #reset (shard: number): void {
    this.resets++
    const before = this.#copy.get(shard) ?? new Map<string, Copied>()
    this.#copy.delete(shard)
    this.#committed.delete(shard)
    // A commit behind a reset covers nothing that was shown before it.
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
    // Versions tell nothing of other fields (sim/judges/going-back.ts).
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

  /** @param mistake one of `wrong` @returns it with the delivery that the copy goes by */
  withLastDelivery (mistake: string): string {
    const key = mistake.replace(DELETED, '')
    const last = [...this.#copy.values()].find(ofShard => ofShard.has(key))?.get(key)
    return withExcerpt(mistake, [last === undefined ? 'the copy lacks it' : deliveryOf(last)])
  }

  /** How many records the group was ever shown, deleted ones included. */
  get size (): number {
    return [...this.#copy.values()].reduce((sum, { size }) => sum + size, 0)
  }

  /** The records that the copy has in another way than they are, or lacks, or has too much. */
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
