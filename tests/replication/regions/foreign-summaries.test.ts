/**
 * How a region reads the state vector of another one, whose writer summaries may not be its own.
 */
import test from 'ava'
import { writerSummaryOf,
  joinWriterSummaries } from '../../../engine/tombstones/writer-summaries.js'
import { readForeignVector } from '../../../replication/regions/region-protocol.js'

test('a requester is sent an era whose members it has in an era of its own (SPEC R54)', t => {
  const ofClient = writerSummaryOf(new Map([[1, 5], [2, 2], [3, 9]]))
  const fork = writerSummaryOf(new Map([[1, 5], [3, 9]]))
  const last = writerSummaryOf(new Map([[fork.id, fork.height], [4, 1]]))
  const below = new Map([ofClient, last].map(({ id, height }) => [id, height]))
  const horizon = { below, eras: joinWriterSummaries([ofClient], [fork, last]), newest: 0 }
  const lackedBy = (asked: Array<[number, number]>): number[] =>
    readForeignVector({ known: below, horizon }, new Map(asked)).lacking.map(it =>
      writerSummaryOf(it).id
    )
  t.deepEqual(lackedBy([[ofClient.id, 1], [4, 1]]), [fork.id, last.id])
  t.deepEqual(lackedBy([[ofClient.id, 1], [last.id, 2]]), [])
})
