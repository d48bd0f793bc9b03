/** A run tells of a broken promise when it is found, and not only with its verdict. */
import test from 'ava'
import { RunProgress } from '../../verification/chaos/report-recording.js'

function watched (mistakes: readonly string[]) {
  const lines: string[] = []
  const progress = new RunProgress({
    truth: { nowMs: 727_900, written: 4_012_300 },
    mistakes: () => mistakes,
    print: line => lines.push(line)
  })
  return { progress, lines }
}

test('each mistake is told once, without its excerpt, and counts in all later lines', t => {
  const mistakes: string[] = []
  const { progress, lines } = watched(mistakes)
  progress.tell('node-killed')
  mistakes.push('not found: k\n    1 k put')
  progress.tell('disk-lost')
  progress.tell('link-reset')
  t.deepEqual(
    lines,
    ['node-killed', 'BROKEN: not found: k', 'disk-lost (1 broken so far)',
      'link-reset (1 broken so far)'].map(what => `12:07, 4,012,300 writes: ${what}`)
  )
})

test('a thousand mistakes do not take a thousand lines', t => {
  const { progress, lines } = watched(Array.from({ length: 1000 }, (_, i) => `k${i} is gone`))
  progress.tell('disk-lost')
  t.is(lines.length, 11)
  t.regex(lines.at(-1) ?? '', /1000 broken/)
})
