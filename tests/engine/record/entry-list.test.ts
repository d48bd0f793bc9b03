import test from 'ava'
import { Entry } from '../../../engine/record/entry.js'
import { EntryList } from '../../../engine/record/wide-record.js'
import { entriesOf } from '../../../engine/record/record.js'
import { NO_ROW } from '../../../engine/row/row.js'

test('entries stay linked in order while a record grows and shrinks (SPEC B9)', t => {
  const list = new EntryList([])
  // Steps of a prime scatter them. Of every four, none is the later one.
  const entries = Array.from({ length: 2000 }, (_, i) => i * 7919 % 500)
    .map(version => new Entry('k', version, version, NO_ROW, true, 1, 0, null))
  const isAs = (some: readonly Entry[]): boolean => {
    const wanted = some.toSorted((a, b) => a.version - b.version)
    return list.last === wanted.at(-1) &&
      [entriesOf(list.first), list.all()].every(found =>
        found.length === wanted.length && found.every((entry, i) => entry === wanted[i])
      )
  }
  for (const entry of entries) list.add(entry)
  for (const [i, entry] of entries.entries()) {
    if (i % 20 === 0) t.true(isAs(entries.slice(i)))
    list.delete(entry)
  }
  t.true(isAs([]))
})
