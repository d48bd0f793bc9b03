/**
 * The progress line: drawn on a terminal, absent everywhere else, gone at the end.
 */
import { PassThrough } from 'node:stream'
import test from 'ava'
import { progressLine, startProgress } from '../../../cli/progress.js'

function terminal (isTTY: boolean): PassThrough & { isTTY: boolean, columns: number } {
  return Object.assign(new PassThrough({ encoding: 'utf8' }), { isTTY, columns: 120 })
}

test('a terminal shows how many are done, their share and their rate (SPEC I11)', t => {
  const stream = terminal(true)
  const progress = startProgress({ label: 'importing', total: 4000, stream })
  progress.update(2000, '3 problems')
  progress.stop()
  const drawn = String(stream.read())
  t.regex(drawn, /importing \[-{20}\] 0 %/)
  t.regex(drawn, /importing \[={10}-{10}\] 50 % {2}2,000 {2}[\d,]+\/s {2}ETA .* 3 problems/)
})

test('without a total there is a count and no bar', t => {
  const stream = terminal(true)
  const progress = startProgress({ label: 'importing', stream })
  progress.update(1234)
  progress.stop()
  const drawn = String(stream.read())
  t.regex(drawn, /importing 1,234 {2}[\d,]+\/s/)
  t.notRegex(drawn, /\[[-=]/)
})

test('the line is taken away at the end, and ending twice is harmless', t => {
  const stream = terminal(true)
  const progress = startProgress({ label: 'importing', stream })
  progress.stop()
  stream.read()
  progress.stop()
  progress.update(7)
  t.is(stream.read(), null)
})

test('where there is no terminal nothing is printed', t => {
  const stream = terminal(false)
  const progress = startProgress({ label: 'importing', total: 10, stream })
  progress.update(5, 'x')
  progress.stop()
  t.is(stream.read(), null)
})

test('rate and time left follow from the time so far (SPEC I11)', t => {
  const line = (count: number | undefined, share: number | undefined, tookMs: number): string =>
    progressLine({ label: 'rows', count, share, tookMs })
  t.is(line(6000, 0.25, 2000), 'rows [=====---------------] 25 %  6,000  3,000/s  ETA 6s')
  t.is(line(1, 1.5, 0), 'rows [====================] 100 %  1  0/s  ETA 0s')
  t.is(line(undefined, undefined, 5), 'rows ...')
})

test('a line that is said stays, with a terminal and without', t => {
  for (const isTTY of [true, false]) {
    const stream = terminal(isTTY)
    const progress = startProgress({ label: 'importing', stream })
    progress.say('line 3 is wrong')
    progress.stop()
    const [before, after] = String(stream.read()).split('line 3 is wrong\n')
    t.deepEqual([before?.endsWith('[2K'), after?.includes('importing')], [isTTY, isTTY])
  }
})
