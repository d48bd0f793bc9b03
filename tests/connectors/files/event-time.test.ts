/** Event times: those that need no format, and those in a format or zone that the user names. */
import test from 'ava'
import * as fc from 'fast-check'
import { parseEventTime } from '../../../connectors/files/values.js'
import { timeReader } from '../../../connectors/files/time-formats.js'

test('event times are ISO 8601, UTC unless they say otherwise', t => {
  const times: [text: string, iso: string][] = [
    ['2010-12-01T08:26:00Z', '2010-12-01T08:26:00.000Z'],
    ['2010-12-01T08:26:00z', '2010-12-01T08:26:00.000Z'],
    ['2010-12-01T08:26:00', '2010-12-01T08:26:00.000Z'],
    ['2010-12-01 08:26:00', '2010-12-01T08:26:00.000Z'],
    [' 2010-12-01 08:26 ', '2010-12-01T08:26:00.000Z'],
    ['2010/12/1 8:26', '2010-12-01T08:26:00.000Z'],
    ['1 Dec 2010', '2010-12-01T00:00:00.000Z'],
    ['2010-12-01', '2010-12-01T00:00:00.000Z'],
    ['2010-12-01T08:26:00.5', '2010-12-01T08:26:00.500Z'],
    ['2010-12-01 08:26:00,123', '2010-12-01T08:26:00.123Z'],
    ['2010-12-01T08:26:00+01:30', '2010-12-01T06:56:00.000Z'],
    ['2010-12-01T08:26:00-0800', '2010-12-01T16:26:00.000Z'],
    ['2012-02-29', '2012-02-29T00:00:00.000Z']
  ]
  for (const [text, iso] of times) t.is(parseEventTime(text), Date.parse(iso), text)
})

test('a value that is no time, or outside the years 1970 to 9999, is no event time', t => {
  const refused = ['0099-12-31', '', 'now', '2010-13-01', '2010-00-01', '2010-02-30', '2011-02-29',
    '2010-12-01T24:00:00', '2010-12-01T08:60', '2010-12-01T08', '2010-12-01Z',
    '2010-12-01T08:26+25:00', '01/12/2010', '2010-12-01 08:26 CET', '01 Foo 2010 08:26 GMT',
    '1969-12-31T23:59:59Z', '1970-01-01T00:00+01:00', '0010-12-01', '-1', '1e3', '1'.repeat(21),
    1e20, -1, NaN, Infinity, true, null, undefined, {}, ['2010-12-01']]
  for (const value of refused) t.is(parseEventTime(value), undefined, String(value))
})

test('every instant that a Date prints is read back the same', async t => {
  await fc.assert(
    fc.property(
      fc.date({ min: new Date(0), max: new Date('9999-12-31T23:59:59.999Z'), noInvalidDate: true }),
      date => {
        t.is(parseEventTime(date.toISOString()), date.getTime())
      }
    )
  )
})

test('the times of common exports are read (SPEC I2)', t => {
  const forms = ['2023-02-10 15:45:31+01', '2023-02-10 15:45:31 +0100', '2023-02-10 14:45:31 UTC',
    '2023-02-10 15:45:31.0000000 +01:00', '2023-02-10 15:45:31 +0100 CET', '2023/02/10 14:45:31',
    '2023-02-10T15:45:31+01:00[Europe/Paris]', '20230210T144531Z', '2023-02-10 09:15:31-05:30',
    'Fri, 10 Feb 2023 14:45:31 GMT', '10 Feb 2023 06:45:31 -0800', '1676040331000000',
    '1676040331000000000', '2023-02-10T14:45:31Z[UTC]', '1.676040331E9', '1676040331000']
  for (const text of forms) t.is(parseEventTime(text), Date.UTC(2023, 1, 10, 14, 45, 31), text)
})

test('an event time keeps its microseconds (SPEC I2)', t => {
  const forms = ['2023-02-10 14:45:31.123457', '2023-02-10 14:45:31.123457001Z', 1676040331.123457,
    1676040331123457, '1676040331123457001']
  for (const form of forms) t.is(Math.round((parseEventTime(form) ?? 0) * 1000), 1676040331123457)
})

test('a date in digits is not taken for a count, and is read with its format (SPEC I2)', t => {
  const noon = Date.UTC(2024, 2, 15, 12)
  for (
    const [text, atFormat, ms] of [
      ['45366.5', 'excel', noon],
      ['20240315', 'yyyyMMdd', Date.UTC(2024, 2, 15)],
      ['202403151200', 'yyyyMMddHHmm', noon],
      ['20240315120000', 'yyyyMMddHHmmss', noon],
      ['15.03.2024 12:00', 'd.M.yyyy H:mm', noon],
      ['3/15/2024 12:00 PM', 'M/d/yyyy h:mm a', noon],
      ['0', 'unix', 0],
      ['5', 'unix', 5000],
      ['5', 'unix-ms', 5]
    ] as const
  ) {
    for (const value of Number.isNaN(Number(text)) ? [text] : [text, Number(text)]) {
      t.regex(String(timeReader({})(value)), /give --at-format/)
      t.is(timeReader({ atFormat })(value), ms, text)
    }
    t.regex(String(timeReader({ atFormat })('soon')), /"soon" does not match/)
  }
  t.is(parseEventTime(874_724_710), Date.UTC(1997, 8, 20, 3, 5, 10))
})

test('a zone applies to times without an offset, unless its clock changes (SPEC I2)', t => {
  const [atZone, ms] = ['Europe/Berlin', Date.UTC(2024, 6, 1, 10)]
  t.is(timeReader({ atZone })('2024-07-01 12:00'), ms)
  t.is(timeReader({ atZone: '+02:00' })('2024-07-01 12:00'), ms)
  t.is(timeReader({ atZone })('2024-07-01 10:00Z'), ms)
  t.is(timeReader({ atZone })(ms), ms)
  t.is(timeReader({ atZone, atFormat: 'excel' })(45_474.5), ms)
  t.is(timeReader({ atZone, atFormat: 'd.M.yyyy H:mm' })('1.7.2024 12:00'), ms)
  t.is(timeReader({ atZone, atFormat: 'd.M.yyyy H:mmZZ' })('1.7.2024 10:00+00:00'), ms)
  for (const text of ['2024-03-31 02:30', '2024-10-27 02:30']) {
    t.regex(String(timeReader({ atZone })(text)), /skipped or repeated by a clock change/)
  }
})

test('an unknown zone, and a format without a whole date, are refused', t => {
  t.throws(() => timeReader({ atZone: 'Berlin' }), { message: /--at-zone "Berlin"/ })
  for (const atFormat of ['dd/mm/yyyy', 'DD/MM/YYYY', 'HH:mm', '']) {
    t.throws(() => timeReader({ atFormat }), { message: /year \(yyyy\), month \(M\)/ })
  }
})

test('a pattern that cannot work is refused before the first row', t => {
  for (const atFormat of ['dd/MM/yyyy HH:MM', 'yyyy-mm-dd HH:MM', 'yyyyMMddHHMM']) {
    t.throws(() => timeReader({ atFormat }), { code: 'CONFIG_INVALID', message: /minute is mm/ })
  }
  t.throws(() => timeReader({ atFormat: 'M/d/yyyy H:mm a' }), {
    code: 'CONFIG_INVALID',
    message: /h:mm a/
  })
  t.is(timeReader({ atFormat: "yyyy-MM-dd HH:mm 'GMT'" })('1970-01-01 00:01 GMT'), 60_000)
})
