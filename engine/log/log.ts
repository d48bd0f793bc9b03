/**
 * The shard's log: a Y.Doc with one root Y.Array that is only ever appended to. Only this
 * file of the product imports Yjs.
 *
 * Each incarnation is one item, whose content is a sparse list of the live entries (slots.ts). The
 * first append of an incarnation makes its item, in a transaction. Later ones lengthen the item
 * where it stands. So a flush costs its own length, however many incarnations there are. Yjs only
 * knows how many clocks an item covers. Superseded entries leave the list, and the log is never
 * copied to be rid of them.
 *
 *   invariants   clocks of an incarnation are contiguous from 0; an entry of the log is live;
 *                nothing is ever pending inside Yjs; the document's state vector equals
 *                `stateVector`; an incarnation has exactly one item
 */
import * as Y from 'yjs'
import type { Entry } from '../record/entry.js'
import { runsOf, type Run } from './run.js'
import { Slots } from './slots.js'
import { encodeUpdate } from './update.js'
import type { StateVector } from '../base/state-vector.js'
import type { Limits } from '../limits.js'

/** The name of the array. */
export const ROOT = 'log'

const NONE: never[] = []

/** The content of an item: for a number of clocks, the entries that are live. */
class EntryRun extends Y.ContentAny {
  constructor (readonly slots: Slots, public length: number) {
    super(NONE)
  }

  override getLength (): number {
    return this.length
  }

  /** Yjs is given undefined for each superseded entry. */
  override getContent (): unknown[] {
    const content = new Array<unknown>(this.length)
    this.slots.each(0, entry => {
      content[entry.clock] = entry
      return true
    })
    return content
  }

  override splice (): never {
    throw new Error('the log is never split')
  }
  override write (): never {
    throw new Error('the log is encoded by update.ts')
  }
}

/** The parts of an array that serve keys and observers. A log has neither. */
const UNUSED_OF_ROOT = { _map: new Map(), _eH: { l: NONE }, _dEH: { l: NONE } }

/**
 * All that the documents of logs have in common. The constructor of Yjs draws a random id, and
 * makes listeners and promises for providers: that is most of the cost of a new shard.
 */
const COMMON: Y.Doc = Object.assign(new Y.Doc({ guid: ROOT }), {
  // Each transaction emits several events, and Yjs makes a Map for each that has no listener.
  emit: () => {}
})

function newDoc (): Y.Doc {
  const doc = Object.create(COMMON) as Y.Doc
  doc.share = new Map()
  doc.store = { clients: new Map(), pendingStructs: null, pendingDs: null }
  doc._transaction = null
  doc._transactionCleanups = []
  return doc
}

type LogItem = Y.Item & { readonly content: EntryRun }

export class ShardLog {
  readonly #limits: Limits
  readonly #doc: Y.Doc
  readonly #root: Y.Array<Entry>
  readonly #stateVector = new Map<number, number>()
  #holes = 0
  /** Entries that die together are mostly of one incarnation, and a Map is slow with such keys. */
  #lastAsked: LogItem | undefined

  constructor (limits: Limits) {
    this.#limits = limits
    this.#doc = newDoc()
    this.#root = Object.assign(this.#doc.getArray<Entry>(ROOT), UNUSED_OF_ROOT)
  }

  get stateVector (): ReadonlyMap<number, number> {
    return this.#stateVector
  }

  /** The number of superseded entries that were not taken out yet. */
  get holes (): number {
    return this.#holes
  }

  /** The next clock of an incarnation. */
  end (incarnation: number): number {
    return this.#stateVector.get(incarnation) ?? 0
  }

  /**
   * Appends runs. Each must start exactly at the end of its incarnation. If Yjs throws,
   * `stateVector` stays as it was, but the state of the document is unknown: this log must not be
   * used any more.
   */
  append (runs: readonly Run[]): void {
    this.#assertContinues(runs)
    if (runs.some(({ clock }) => clock === 0)) this.#begin(runs)
    for (const { incarnation, clock, length, entries } of runs) {
      const item = this.#item(incarnation) as LogItem
      if (entries !== null) item.content.slots.append(entries, clock)
      this.#root._length += clock + length - item.length
      item.length = item.content.length = clock + length
    }
    for (const run of runs) this.#stateVector.set(run.incarnation, run.clock + run.length)
  }

  #assertContinues (runs: readonly Run[]): void {
    const ends = runs.length > 1 ? new Map<number, number>() : undefined
    for (const { incarnation, clock, length } of runs) {
      const end = ends?.get(incarnation) ?? this.end(incarnation)
      if (clock !== end) {
        throw new Error(`run at clock ${clock} of incarnation ${incarnation}, which ends at ${end}`)
      }
      ends?.set(incarnation, clock + length)
    }
  }

  /** One transaction for all new incarnations: each transaction goes through all that there are. */
  #begin (runs: readonly Run[]): void {
    const root = this.#root
    this.#doc.transact(transaction => {
      for (const { incarnation, clock, length } of runs) {
        if (clock > 0) continue
        const content = new EntryRun(new Slots(this.#limits), length)
        // With the true right neighbour, Yjs does not have to search for conflicting items.
        new Y.Item(Y.createID(incarnation, 0), null, null, root._start, null, root, null, content)
          .integrate(transaction, 0)
      }
    })
  }

  /** Leaves a hole where a superseded entry stood. @returns how many holes were taken out for it */
  bury ({ incarnation, clock }: Entry): number {
    const taken = this.#slots(incarnation).bury(clock)
    this.#holes += 1 - taken
    return taken
  }

  /** Puts an entry in the place of the live one that has its dot. */
  replace (entry: Entry): void {
    this.#slots(entry.incarnation).replace(entry)
  }

  /** Puts an entry back at its dot, which has no live one. Only a mend does (scrub/mending.ts). */
  insert (entry: Entry): void {
    this.#holes -= this.#slots(entry.incarnation).insert(entry)
  }

  /** Takes all holes out. @returns how many */
  pack (): number {
    let taken = 0
    for (const incarnation of this.#stateVector.keys()) taken += this.#slots(incarnation).pack()
    this.#holes -= taken
    return taken
  }

  /**
   * Calls `visit` for each entry of an incarnation from `clock` on, in order, until it returns
   * false.
   */
  eachLive (incarnation: number, clock: number, visit: (entry: Entry) => boolean): void {
    if (clock < this.end(incarnation)) this.#slots(incarnation).each(clock, visit)
  }

  /** The entries of an incarnation that the log has, from the last one down to `clock`. */
  newestFirst (incarnation: number, clock: number): Iterator<Entry, void> {
    return this.#slots(incarnation).newestFirst(clock)
  }

  hasLive (incarnation: number): boolean {
    return this.#stateVector.has(incarnation) && !this.#slots(incarnation).isEmpty
  }

  countLive (incarnation: number): number {
    return this.#stateVector.has(incarnation) ? this.#slots(incarnation).live : 0
  }

  /** The entries of an incarnation from `clock` on. */
  live (incarnation: number, clock: number): Entry[] {
    const found: Entry[] = []
    this.eachLive(incarnation, clock, entry => found.push(entry) > 0)
    return found
  }

  /**
   * Forgets an incarnation that owns nothing live. Its item leaves Yjs's list, in which only its
   * neighbours refer to it.
   */
  forget (incarnation: number): void {
    const item = this.#item(incarnation)
    if (item === undefined) return
    if (item.left === null) this.#root._start = item.right
    else item.left.right = item.right
    if (item.right !== null) item.right.left = item.left
    this.#root._length -= item.length
    this.#doc.store.clients.delete(incarnation)
    this.#stateVector.delete(incarnation)
    this.#lastAsked = undefined
  }

  #item (incarnation: number): LogItem | undefined {
    const last = this.#lastAsked
    // With `last?.`, V8 makes an object of each number to compare it.
    if (last !== undefined && last.id.client === incarnation) return last
    return this.#lastAsked = this.#doc.store.clients.get(incarnation)?.[0] as LogItem | undefined
  }

  #slots (incarnation: number): Slots {
    return (this.#item(incarnation) as LogItem).content.slots
  }

  /** All that is above `since`, in its canonical encoding. */
  encode (since: StateVector): Uint8Array {
    const runs: Run[] = []
    for (const [incarnation, end] of this.stateVector) {
      const start = since.get(incarnation) ?? 0
      if (start >= end) continue
      // One by one: a call takes some 100,000 arguments at most.
      for (const run of runsOf(incarnation, start, end, this.live(incarnation, start))) {
        runs.push(run)
      }
    }
    return encodeUpdate(runs)
  }

  /** Frees the document. The log must not be used afterwards. */
  destroy (): void {
    this.#doc.destroy()
  }

  /** Yjs's own view of the log, for tests that compare it with ours. */
  get doc (): Y.Doc {
    return this.#doc
  }
}

/** A plain document of Yjs, once it was given an update in Yjs's own format: for checks. */
export function readByYjs (
  update: Uint8Array
): { readonly isWhole: boolean, readonly live: number, readonly stateVector: StateVector } {
  const doc = new Y.Doc()
  Y.applyUpdate(doc, update)
  const { pendingStructs, pendingDs } = doc.store
  const read = {
    isWhole: pendingStructs === null && pendingDs === null,
    live: doc.getArray(ROOT).length,
    stateVector: Y.decodeStateVector(Y.encodeStateVector(doc))
  }
  doc.destroy()
  return read
}
