/**
 * Planted bugs in the engine: which write wins, which entries are kept, what an update contains,
 * and how typed fields merge.
 */
import type { StateVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import { ShardCompaction, type CompactionStep } from '../../engine/blocks/compaction.js'
import { IncomingDiff } from '../../engine/blocks/transfer.js'
import { limits } from '../../engine/limits.js'
import { ShardLog } from '../../engine/log/log.js'
import { decodeUpdate, encodeUpdate, type Run } from '../../engine/log/update.js'
import { SecondaryIndexes } from '../../engine/query/secondary-index.js'
import { Entry } from '../../engine/record/entry.js'
import { isDeleted } from '../../engine/record/reading.js'
import { NO_ROW, ShapeTable } from '../../engine/row/row.js'
import type { Shape } from '../../engine/row/shape.js'
import { ShardState } from '../../engine/shard-state.js'
import { Shard, type MergeResult } from '../../engine/shard.js'
import type { Write } from '../../engine/write/write.js'
import { patch, undoAll, type Mutant, type Undo } from './patch.js'
import { FIRST_DOCUMENT_SEED } from './plan-mixes.js'

export const ENGINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'same-date-same-write',
    breaks: 'a write that has the date of another one is taken for a copy of it',
    seeds: 20,
    from: 2,
    plant: () =>
      patch(
        Shard.prototype,
        'newerVersionFor',
        original =>
          function (this: Shard, write: Write): number {
            const above = original.call(this, write)
            return above === write.version ? 0 : above
          }
      )
  },
  {
    name: 'tombstone-dropped',
    breaks: 'a shard with garbage forgets its deletes too, so an older write of the key comes back',
    seeds: 20,
    plant: () => {
      return patch(ShardState.prototype, 'settle', original =>
        function (this: ShardState): void {
          original.call(this)
          if (this.log.holes === 0 || this.pending.size > 0) return
          for (const head of [...this.table.objects()]) {
            if (head?.isPlain === true && isDeleted(head)) this.drop(head)
          }
        })
    }
  },
  {
    name: 'compaction-loses-entry',
    breaks: 'a log that is rid of superseded entries loses a live one with them',
    seeds: 20,
    plant: () => {
      const lost = new WeakMap<ShardLog, Set<string>>()
      const isLost = (log: ShardLog, incarnation: number, clock: number): boolean =>
        lost.get(log)?.has(`${incarnation}:${clock}`) === true
      return undoAll(
        patch(
          ShardLog.prototype,
          'supersede',
          original =>
            function (this: ShardLog, incarnation, clock): number {
              const taken = original.call(this, incarnation, clock)
              const [first, second] = taken === 0 ? [] : this.live(incarnation, 0)
              if (first === undefined || second === undefined) return taken
              lost.getOrInsert(this, new Set()).add(`${incarnation}:${first.clock}`)
              return taken
            }
        ),
        patch(
          ShardLog.prototype,
          'eachLive',
          original =>
            function (this: ShardLog, incarnation, from, visit): void {
              original.call(
                this,
                incarnation,
                from,
                entry => isLost(this, incarnation, entry.clock) || visit(entry)
              )
            }
        )
      )
    }
  },
  {
    name: 'names-of-another-row',
    breaks: 'a row travels with the field names of another one that has as many',
    seeds: 20,
    plant: () => {
      const first = new WeakMap<ShapeTable, Shape>()
      return patch(
        ShapeTable.prototype,
        'numberOf',
        original =>
          function (this: ShapeTable, shape: Shape): number {
            const other = first.get(this) ?? shape
            first.set(this, other)
            const isLike = other.set === shape.set && other.names.length === shape.names.length
            return original.call(this, isLike ? other : shape)
          }
      )
    }
  },
  {
    name: 'ties-first-come',
    breaks:
      'versions are compared with < alone: of two writes of equal version the one that arrives ' +
      'first stays',
    seeds: 20,
    plant: () =>
      undoAll(
        patch(
          Shard.prototype,
          'write',
          original =>
            function (this: Shard, write: Write, keepLoser = false): boolean {
              return original.call(
                this,
                ties(this, write.key, write.version) ? { ...write, stamp: 0 } : write,
                keepLoser
              )
            }
        ),
        patch(
          Shard.prototype,
          'merge',
          original =>
            function (this: Shard, update: Uint8Array, isFromStore = false): MergeResult {
              let runs: Run[]
              try {
                runs = decodeUpdate(update, limits)
              } catch {
                return original.call(this, update, isFromStore)
              }
              const losing = (entry: Entry): Entry =>
                ties(this, entry.key, entry.version)
                  ? new Entry(
                    entry.key,
                    entry.version,
                    0,
                    entry.row,
                    entry.clears,
                    entry.incarnation,
                    entry.clock
                  )
                  : entry
              return original.call(
                this,
                encodeUpdate(
                  runs.map(run => ({ ...run, entries: run.entries?.map(losing) ?? null }))
                ),
                isFromStore
              )
            }
        )
      )
  },
  {
    name: 'stamps-ignored',
    breaks:
      'of two events of one time the one written later does not win: only versions and dots are ' +
      'compared',
    seeds: 40,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            return original.call(this, { ...write, stamp: write.version }, keepLoser)
          }
      )
  },
  {
    name: 'diff-claims-more',
    breaks: 'a diff covers all clocks up to the full vector and leaves out some of the entries',
    seeds: 20,
    plant: () =>
      patch(
        Shard.prototype,
        'encode',
        original =>
          function (this: Shard, since?: StateVector): Uint8Array {
            const update = original.call(this, since)
            // Whole updates are for stores and checkers, which must see the true state.
            if (since === undefined) return update
            return encodeUpdate(
              decodeUpdate(update, limits).map(run =>
                run.length < 2 ? run : { ...run, entries: null }
              )
            )
          }
      )
  }
]

/** Whether a record has an entry of this version. */
function ties (shard: Shard, key: string, version: number): boolean {
  for (let entry = shard.index.get(key) ?? null; entry !== null; entry = entry.next) {
    if (entry.version === version && (entry.row !== NO_ROW || entry.clears)) return true
  }
  return false
}

/* Planted bugs in encoding: an update or a block differs from the contents of its shard. */

export const ENCODING_MUTANTS: readonly Mutant[] = [
  {
    name: 'lost-fields-exported',
    breaks: 'an entry leaves its shard with the fields that it has lost there',
    seeds: 40,
    plant: () =>
      patchExports((live, appended) => live.map(each => appended.get(each.clock) ?? each))
  },
  {
    name: 'dead-run-taken-for-live',
    breaks: 'the superseded entry before a live one leaves its shard as a live one',
    seeds: 40,
    plant: () =>
      patchExports((live, appended) =>
        live.flatMap((entry, i) => {
          const isBehindDead = (live[i - 1]?.clock ?? Infinity) < entry.clock - 1
          const dead = isBehindDead ? appended.get(entry.clock - 1) : undefined
          return dead === undefined ? [entry] : [dead, entry]
        })
      )
  },
  {
    name: 'shape-of-another-container',
    breaks: 'a row keeps the number that its shape had in the first message',
    seeds: 20,
    plant: () => {
      const numbers = new Map<string, number>()
      return patch(
        ShapeTable.prototype,
        'numberOf',
        original =>
          function (this: ShapeTable, shape: Shape): number {
            const number = numbers.get(shape.text) ?? original.call(this, shape)
            numbers.set(shape.text, number)
            return number
          }
      )
    }
  },
  {
    name: 'transfer-loses-a-run',
    breaks: 'of a diff that came in blocks, the first live entries count as superseded',
    seeds: 40,
    from: 4,
    plant: () =>
      patch(
        IncomingDiff.prototype,
        'runs',
        original =>
          function (this: IncomingDiff, known: StateVector): Run[] {
            const runs = original.call(this, known)
            const lost = runs.find(({ entries }) => entries !== null)
            return runs.map(run => run === lost ? { ...run, entries: null } : run)
          }
      )
  },
  {
    name: 'late-blocks-empty',
    breaks: 'a compaction leaves out the entries that were logged while it was under way',
    seeds: 40,
    from: 8,
    plant: () => {
      const began = new WeakMap<ShardCompaction, StateVector>()
      const stepping: ShardCompaction[] = []
      return undoAll(
        patch(
          ShardCompaction.prototype,
          'step',
          original =>
            function (this: ShardCompaction): CompactionStep {
              stepping.push(this)
              try {
                return original.call(this)
              } finally {
                stepping.pop()
              }
            }
        ),
        patch(
          ShardLog.prototype,
          'eachLive',
          original =>
            function (this: ShardLog, incarnation, clock, visit): void {
              const [compaction] = stepping
              if (compaction !== undefined && !began.has(compaction)) {
                began.set(compaction, new Map(this.stateVector))
              }
              const end = compaction === undefined
                ? Infinity
                : began.get(compaction)?.get(incarnation) ?? 0
              if (clock < end) original.call(this, incarnation, clock, visit)
            }
        )
      )
    }
  }
]

/**
 * Changes which entries a log exports.
 * @param choose gets the live entries of an incarnation, and all its entries as they were appended,
 *   by clock
 */
function patchExports (
  choose: (live: readonly Entry[], appended: ReadonlyMap<number, Entry>) => Entry[]
): Undo {
  const logs = new WeakMap<ShardLog, Map<number, Map<number, Entry>>>()
  const appendedTo = (log: ShardLog, incarnation: number): Map<number, Entry> => {
    const incarnations = logs.get(log) ?? new Map<number, Map<number, Entry>>()
    const appended = incarnations.get(incarnation) ?? new Map<number, Entry>()
    logs.set(log, incarnations.set(incarnation, appended))
    return appended
  }
  return undoAll(
    patch(ShardLog.prototype, 'append', original =>
      function (this: ShardLog, runs): void {
        for (const { incarnation, clock, entries } of runs) {
          entries?.forEach(
            ({ key, version, stamp, row, clears, extra, hasFieldStates: hasClaims }, i) => {
              const copy = new Entry(
                key,
                version,
                stamp,
                row,
                clears,
                incarnation,
                clock + i,
                extra
              )
              if (!hasClaims) appendedTo(this, incarnation).set(clock + i, copy)
            }
          )
        }
        original.call(this, runs)
      }),
    patch(
      ShardLog.prototype,
      'live',
      original =>
        function (this: ShardLog, incarnation, clock): Entry[] {
          return choose(original.call(this, incarnation, clock), appendedTo(this, incarnation))
        }
    )
  )
}

/* Planted bugs in typed fields, expiry and indexes. */

export const FIELD_MUTANTS: readonly Mutant[] = [
  {
    name: 'generation-ignored',
    breaks: 'an update of a deleted document goes into the next one',
    seeds: 20,
    from: FIRST_DOCUMENT_SEED,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const [operation] = write.operations ?? []
            if (operation?.kind !== 'edit') return original.call(this, write, keepLoser)
            const { generation: _, ...edit } = operation
            return original.call(this, { ...write, operations: [edit] }, keepLoser)
          }
      )
  },
  {
    name: 'increment-taken-twice',
    breaks: 'a replica ignores the identity of an increment, so a retry or a replay counts again',
    seeds: 40,
    from: 4,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const [operation] = write.operations ?? []
            if (operation?.kind !== 'increment') return original.call(this, write, keepLoser)
            const { kind, field, by, at } = operation
            const operations = [{ kind, field, by, ...at !== undefined && { at } }]
            return original.call(this, { ...write, operations }, keepLoser)
          }
      )
  },
  {
    name: 'reset-forgotten',
    breaks: 'a deleted counter does not restart at zero, so earlier increments still count',
    seeds: 40,
    from: 2,
    plant: () => {
      const totals = new WeakMap<Shard, Map<string, number>>()
      return patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const known = totals.get(this) ?? new Map<string, number>()
            totals.set(this, known)
            const [operation] = write.operations ?? []
            if (operation?.kind !== 'increment') return original.call(this, write, keepLoser)
            const id = `${write.key} ${operation.field}`
            const before = known.get(id) ?? 0
            known.set(id, before + operation.by)
            const isNew = this.get(write.key)?.[operation.field] === undefined
            return original.call(
              this,
              isNew
                ? { ...write, operations: [{ ...operation, by: before + operation.by }] }
                : write,
              keepLoser
            )
          }
      )
    }
  },
  {
    name: 'removed-for-good',
    breaks:
      'an element that was removed once cannot be added again: the add is taken for seen by the ' +
      'removal',
    seeds: 20,
    from: 2,
    plant: () => {
      const removed = new WeakMap<Shard, Set<string>>()
      return patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const known = removed.get(this) ?? new Set<string>()
            removed.set(this, known)
            const idOf = (element: unknown): string =>
              `${write.key} ${typeof element} ${String(element)}`
            for (const operation of write.operations ?? []) {
              if (operation.kind === 'remove') {
                known
                  .add(idOf(operation.element))
              }
            }
            const operations = write.operations?.filter(operation =>
              operation.kind !== 'add' || !known.has(idOf(operation.element))
            )
            if (operations?.length === 0) return false
            return original.call(
              this,
              operations === undefined ? write : { ...write, operations },
              keepLoser
            )
          }
      )
    }
  },
  {
    name: 'operation-without-identity',
    breaks: 'a replica gives each add its own identity, so copies at two replicas count twice',
    seeds: 60,
    from: 2,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, { entered: _, ...write }, keepLoser): boolean {
            return original.call(this, write, keepLoser)
          }
      )
  },
  {
    name: 'expired-not-unset',
    breaks: 'fields that have expired are never unset, so consumers never see them expire',
    seeds: 20,
    plant: () => patch(Shard.prototype, 'expire', () => () => 0)
  },
  {
    name: 'index-forgets',
    breaks: 'an index is never updated, so a record is found by its first value',
    seeds: 20,
    from: 10,
    plant: () => {
      const indexed = new WeakMap<SecondaryIndexes, Set<string>>()
      return patch(
        SecondaryIndexes.prototype,
        'update',
        original =>
          function (this: SecondaryIndexes, key: string, fields: Fields): void {
            const known = indexed.get(this) ?? new Set<string>()
            indexed.set(this, known)
            if (!known.has(key)) original.call(this, key, fields)
            known.add(key)
          }
      )
    }
  },
  {
    name: 'last-bound-wins',
    breaks: 'a maximum or minimum takes every value it is given, as a register would',
    seeds: 40,
    from: 2,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const [operation] = write.operations ?? []
            if (operation?.kind === 'max' || operation?.kind === 'min') {
              original.call(
                this,
                {
                  ...write,
                  operations: undefined,
                  fields: { [operation.field]: undefined }
                } as unknown as Write,
                false
              )
            }
            return original.call(this, write, keepLoser)
          }
      )
  },
  {
    name: 'sequence-ignored',
    breaks: 'of two events of one source the one that arrives later wins',
    seeds: 20,
    from: 9,
    plant: () => {
      const last = new WeakMap<Shard, Map<string, number>>()
      return patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            const [operation] = write.operations ?? []
            if (operation?.kind !== 'sequenced') return original.call(this, write, keepLoser)
            const known = last.get(this) ?? new Map<string, number>()
            last.set(this, known)
            const sequence = Math.max(operation.sequence, (known.get(write.key) ?? -1) + 1)
            known.set(write.key, sequence)
            return original.call(
              this,
              { ...write, operations: [{ ...operation, sequence }] },
              keepLoser
            )
          }
      )
    }
  }
]
