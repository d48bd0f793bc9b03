/** The figures of a report follow from its samples and faults. */
import test from 'ava'
import { pageOf, summaryOf, reportText } from '../../../verification/chaos/report-output.js'
import type { Verdict } from '../../../verification/chaos/runner.js'

type Sample = Verdict['samples'][number]
type Span = Verdict['spans'][number]

const sample = (atMs: number, changes: Partial<Sample> = {}): Sample => ({
  atMs,
  forMs: 500,
  written: 1000,
  failed: {},
  p99Ms: 10,
  isWhole: true,
  lag: 0,
  askedMs: atMs - 100,
  behind: 0,
  ...changes
})

const span = (kind: string, fromMs: number, toMs: number, repairMs = toMs): Span => ({
  kind,
  fromMs,
  toMs,
  repairMs,
  toldMs: fromMs + 5,
  toldAs: 'member-left at a'
})

const verdict = (samples: readonly Sample[], spans: readonly Span[]): Verdict => ({
  scenario: 'storm <1>',
  shows: 'something',
  seed: 1,
  problems: [],
  doubts: [],
  calls: 10,
  judgedReads: 4,
  judgedExpiries: 2,
  errors: {},
  faults: [],
  spans,
  impossible: [],
  notReached: ['disk-full'],
  writtenMs: 4000,
  settledMs: 12,
  records: 5,
  rests: [],
  starts: [],
  pairs: { all: 3, collected: 2, asItIs: 1 },
  comparedCursors: 0,
  lateHandOvers: 0,
  samples,
  groups: [],
  crew: []
})

test('a rate goes by the time between samples, which are late on a busy machine', t => {
  const late = [sample(500), sample(2000, { forMs: 1500 }), sample(5000, { forMs: 3000 })]
  const { writtenPerSecond } = summaryOf(verdict(late, []))
  t.is(writtenPerSecond, 1000, 'two thousand writes in two seconds; the third came afterwards')
})

test('a fault is over for its callers once nodes that were asked after it lack nothing', t => {
  const samples = [
    sample(1000, { isWhole: false }),
    sample(1500, { askedMs: 1100, failed: { UNAVAILABLE: 2 } }), // it had not been repaired then
    sample(2000, { isWhole: false, failed: { UNAVAILABLE: 1, TIMEOUT: 1 } }),
    sample(2500),
    sample(3000, { failed: { STORE: 1 } })
  ]
  const { faultKinds, writtenPerQuietSecond, writtenPerSecond } = summaryOf(
    verdict(samples, [span('node-killed', 900, 1800, 1300)])
  )
  t.deepEqual(faultKinds, [{
    kind: 'node-killed',
    times: 1,
    slowestToldMs: 5,
    toldAs: ['member-left at a'],
    slowestRecoveryMs: 1100,
    isOvertaken: false,
    failed: { UNAVAILABLE: 3, TIMEOUT: 1 }
  }])
  t.is(writtenPerSecond, 2000)
  t.is(writtenPerQuietSecond, 2000, 'the last half second alone was quiet')
})

test('the recovery from a fault is told as unfinished where the next one came first', t => {
  const samples = [sample(1000, { isWhole: false }), sample(3000)]
  const text = reportText(summaryOf(verdict(samples, [span('a', 100, 200), span('b', 900, 1200)])))
  t.regex(text, /\n {2}a .* >700 ms .*\n {2}b .* 1700 ms /)
})

test('a fault that holds all writes up and refuses none lowers both rates', t => {
  const samples = [sample(500), sample(1000, { written: 0, isWhole: false })]
  const summary = summaryOf(verdict(samples, [span('a', 600, 900)]))
  t.like(summary, { writtenPerSecond: 1000, writtenPerQuietSecond: 1000 })
})

test('a run without any fault that this machine can do does not say that all held', t => {
  const idle = { ...verdict([sample(500)], []), impossible: ['power-cut'] }
  t.regex(reportText(summaryOf(idle)), /^NOT TRIED/)
})

test('a page shows the run and asks for nothing else, whatever names it has', t => {
  const one = verdict([sample(500), sample(1000)], [span('disk-full', 100, 700)])
  const page = pageOf([one])
  t.true(page.includes('<svg') && page.includes('disk-full') && page.includes('storm &lt;1>'))
  t.true(page.includes(reportText(summaryOf(one)).split('\n')[2] as string))
  t.notRegex(page, /(?:src|href)=|url\(|@import|<script/)
})

test('a report tells what its figures leave out', t => {
  const samples = [sample(500), sample(1000, { failed: { TIMEOUT: 3 } })]
  const text = reportText(summaryOf({ ...verdict(samples, [span('a', 0, 9)]), lateHandOvers: 6 }))
  t.regex(text, /in the 1 s .*recoveries: TIMEOUT 3\n +6 nodes stopped before .* 2 of 3 pairs/s)
})

test('a run that shows too little has neither held nor broken a promise', t => {
  const thin = { ...verdict([sample(500)], []), doubts: ['only 3 calls were done'] }
  t.regex(reportText(summaryOf(thin)), /^NO VERDICT: .*\n {2}uncertain: only 3 calls/)
  const problems = [{ check: 'always', what: 'not found: k' }] as const
  t.regex(reportText(summaryOf({ ...thin, problems })), /^BROKEN: /)
})

test('a broken run says which kind of check failed, and names a high load', t => {
  const late = { check: 'eventually', what: 'no answer within 3000 ms' } as const
  const lost = { check: 'at the end', what: 'k is gone' } as const
  const textOf = (problems: Verdict['problems'], loadPerProcessor: number): string =>
    reportText(summaryOf({ ...verdict([sample(500, { loadPerProcessor })], []), problems }))
  t.regex(
    textOf([late], 1),
    /^BROKEN: something happened too late, or never; no check found a wrong/
  )
  t.regex(textOf([late, lost], 1), /^BROKEN: final records are wrong; something happened [^;]*\(/)
  t.regex(textOf([late], 9), /possible cause.*load average reached 9.0 per processor/)
  for (const text of [textOf([late], 1), textOf([lost], 9), textOf([], 9)]) {
    t.notRegex(text, /load average/)
  }
})
