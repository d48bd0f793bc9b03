/** How a region reads the state vector of another one, whose eras may not be its own. */
import test from 'ava'
import { eraOf, joinEras } from '../../../engine/garbage/eras.js'
import { readForeignVector } from '../../../replication/regions/foreign-eras.js'

test('an asker is sent an era whose members it has in an era of its own (SPEC R54)', t => {
  const ofAsker = eraOf(new Map([[1, 5], [2, 2], [3, 9]]))
  const fork = eraOf(new Map([[1, 5], [3, 9]]))
  const last = eraOf(new Map([[fork.id, fork.height], [4, 1]]))
  const below = new Map([ofAsker, last].map(({ id, height }) => [id, height]))
  const floor = { below, eras: joinEras([ofAsker], [fork, last]), newest: 0 }
  const lackedBy = (asked: Array<[number, number]>): number[] =>
    readForeignVector({ known: below, floor }, new Map(asked)).lacking.map(it => eraOf(it).id)
  t.deepEqual(lackedBy([[ofAsker.id, 1], [4, 1]]), [fork.id, last.id])
  t.deepEqual(lackedBy([[ofAsker.id, 1], [last.id, 2]]), [])
})
