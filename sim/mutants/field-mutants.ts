/** Planted bugs in typed fields, expiry and indexes. */
import { SecondaryIndexes } from '../../engine/query/secondary-index.js'
import { Shard } from '../../engine/shard.js'
import type { Fields } from '../../engine/base/values.js'
import type { Write } from '../../engine/write/write.js'
import { FIRST_DOCUMENT_SEED } from '../plan/fields-mix.js'
import { patch } from '../patch.js'
import type { Mutant } from './mutant.js'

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
    breaks: 'a counter that was deleted is not begun anew: what its holder added before counts on',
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
    breaks: 'a holder tells the adds that it takes by itself: copies at two holders are two adds',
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
    breaks: 'fields that have expired are never unset, so consumers do not hear of their end',
    seeds: 20,
    plant: () => patch(Shard.prototype, 'expire', () => () => 0)
  },
  {
    name: 'index-forgets',
    breaks: 'an index hears of each record once: a later value is looked up by the first one',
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
