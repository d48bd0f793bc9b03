/** The benchmark of documents runs. No speed is asserted. */
import test from 'ava'
import { documentsTable, runDocuments } from '../../bench/documents/documents.js'

test('an edit of one character in a document of 1 MB replicates under 200 bytes', async t => {
  t.timeout(120_000)
  const report = await runDocuments(true)
  t.true(report.targets[0]?.pass, documentsTable(report))
  t.true(Object.values(report.figures).every(value => value > 0), documentsTable(report))
})
