/** The line with which an import breaks off. The wait for stores is too long for a real one. */
import test from 'ava'
import { interruptionMessage } from '../../../cli/commands/export-import.js'
import { RemoteError, WriteConcernError } from '../../../engine/errors.js'

const own = new WriteConcernError('durable 2', 1, 2, 1617)
const fewStores = new RemoteError(own.code, own.message, { changed: 'yes', retryable: true })

test('an import that finds too few stores does not say that it stands (SPEC I6)', t => {
  const line = interruptionMessage(fewStores, undefined)
  t.notRegex(line, /stands|1617/)
  t.regex(
    line,
    /^the import stopped, .* 30 s \(1 of 2 confirmed\)\. .*--stores.*whole import again/
  )
  t.regex(interruptionMessage(fewStores, 'k'), /1 of 2 confirmed.*--after='k'/)
  t.notRegex(interruptionMessage(fewStores, 'k'), /was applied|whole import again/)
})

test('any other break keeps its words (SPEC I6)', t => {
  t.is(interruptionMessage(new Error('the export is cut off'), undefined), 'the export is cut off')
  t.regex(
    interruptionMessage('interrupted', 'k'),
    /^interrupted; part of the export is stored\. .*--after='k'/
  )
  t.regex(
    interruptionMessage('interrupted', undefined),
    /^interrupted before .*\. Run the import again$/
  )
})
