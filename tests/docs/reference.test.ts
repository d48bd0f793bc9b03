/** Checks the reference tables of the manual against the code: API, settings, errors, metrics. */
import test from 'ava'
import * as adapters from '../../adapters.js'
import { commandsOf } from '../../cli/commands/setup.js'
import { createProgram } from '../../cli/program.js'
import { SETTING_TYPES } from '../../cli/settings.js'
import * as connectors from '../../connectors/index.js'
import * as dashboard from '../../dashboard/index.js'
import * as millpond from '../../index.js'
import { checkNodeConfig } from '../../node/config.js'
import * as sim from '../../verification/sim/index.js'
import * as testing from '../../verification/testing/index.js'
import { readTree } from '../tooling/tree.js'
import { readPages, readSource } from './pages.js'

const [API, CONFIGURATION, ERRORS] = ['api', 'configuration', 'errors']
  .map(page => readSource(`docs/${page}.md`)) as [string, string, string]

const product = [...readTree()]
  .filter(([path]) => path.endsWith('.ts') && !/^(?:tests|bench|chaos|examples|sim)\//.test(path))
  .map(([, text]) => text).join('\n')

const matches = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, found = '']) => found)

const spansOf = (text: string): string[] => matches(text, /`([^`\n]+)`/g)

/** The cells of each table row that starts with a code span. */
const rowsOf = (text: string): string[][] =>
  matches(text, /^\| (`.*) \|$/gm).map(row => row.split(/ ?\| ?/))

const sectionOf = (page: string, heading: string): string =>
  page.split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? ''

const isErrorClass = (value: unknown): boolean =>
  typeof value === 'function' && value.prototype instanceof millpond.MillpondError

test('the API page names each export, and the page of errors each error class', t => {
  const all = { ...adapters, ...connectors, ...dashboard, ...sim, ...testing, ...millpond }
  const missing = Object.entries(all).filter(([name, value]) =>
    !new RegExp(`\`${name}[\`(]`).test(isErrorClass(value) ? ERRORS + API : API)
  )
  t.deepEqual(missing.map(([name]) => name), [])
})

/** The members of an interface in the source, which has no value to look at. */
function membersOf (name: string): string[] {
  const [body = ''] = matches(
    product,
    new RegExp(`^export interface ${name} \\{$([^]*?)^\\}`, 'gm')
  )
  return matches(body, /^ {2}(?:readonly )?(\w+)/gm)
}

function methodsOf (object: object | null): string[] {
  const prototype = Object.getPrototypeOf(object) as object
  if (prototype === Object.prototype) return []
  return [...Object.getOwnPropertyNames(prototype), ...methodsOf(prototype)]
}

/** Protected in TypeScript, or for tests of Millpond itself. */
const INTERNAL = new Set(['constructor', 'beginningAt', 'assertOpen', 'onInside'])

test('the API page names each call of a cache, a node and a client', async t => {
  const node = await millpond.openNode({ cluster: 'docs', caches: { c: { shards: 1 } } })
  t.teardown(() => node.close())
  const lists = [methodsOf(node.cache('c')),
    ...['MillpondNode', 'MillpondClient', 'Wiring'].map(membersOf)]
  t.true(lists.every(list => list.length > 5))
  const isNamed = (name: string): boolean => new RegExp(`[\`.]${name}[\`(]`).test(API)
  t.deepEqual(lists.flat().filter(name => !INTERNAL.has(name) && !isNamed(name)), [])
})

test('the page of errors has a row for each code, with its class', t => {
  const rows = rowsOf(ERRORS).filter(([code = '']) => /^`[A-Z_]+`$/.test(code))
  const raised = matches(product, /(?:super\(|new MillpondError\(|code: )\s*'([A-Z_]{5,})'/g)
  t.deepEqual(rows.flatMap(([code = '']) => spansOf(code)).sort(), [...new Set(raised)].sort())
  for (const [code = '', [name] = []] of rows.map(([a, b = '']) => [a, spansOf(b)] as const)) {
    if (name === undefined) continue
    const [own] = matches(product, new RegExp(`class ${name} extends [^]*?'([A-Z_]{5,})'`, 'g'))
    t.is(`\`${own}\``, code, name)
  }
})

const UNITS: Record<string, number> = {
  '': 1,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  minute: 60_000,
  hour: 3_600_000,
  day: 86_400_000
}

/** Reads a cell such as "3,000", "7 days" or "`sync`". */
function valueOf (cell: string): number | string {
  if (cell === 'no limit') return Infinity
  const [, digits, unit = ''] = /^([\d,]+) ?(\w*?)s?$/.exec(cell) ?? []
  if (digits === undefined) return cell.replaceAll('`', '')
  return Number(digits.replaceAll(',', '')) * (UNITS[unit] ?? NaN)
}

const defaultsIn = (section: string): Array<[name: string, value: number | string]> =>
  rowsOf(sectionOf(CONFIGURATION, section))
    .flatMap(([names = '', cell = '']) => spansOf(names).map(name => [name, valueOf(cell)]))

const settings = new Map(
  ['Nodes and clients', 'Nodes only', 'Timing', 'Command line only'].flatMap(defaultsIn)
)

test('the page of settings has a row for each setting, and for no other', t => {
  // A function has no variable, and so is not among the types.
  const known = [...SETTING_TYPES.keys(), 'nats.authenticator']
  t.deepEqual([...settings.keys()].sort(), known.filter(it => !it.startsWith('limits.')).sort())
})

test('the defaults of settings and limits are those of the code', t => {
  const { limits } = millpond
  const { timing, durability, weight, caches } = checkNodeConfig(
    { cluster: 'docs', caches: { c: {} } },
    limits
  )
  const ofTiming = Object.entries(timing).map(([name, value]) => [`timing.${name}`, value] as const)
  t.like(Object.fromEntries(settings), { durability, weight, ...Object.fromEntries(ofTiming) })
  t.like(Object.fromEntries(defaultsIn('Caches')), { ...caches['c'] })
  t.like(limits, Object.fromEntries(defaultsIn('Limits')))
})

test('each flag in the tables of settings and commands exists', t => {
  const known = commandsOf(createProgram(() => {})).flatMap(({ flags }) => flags.map(it => it.name))
  const pages = ['configuration', 'command-line', 'security'].map(it => readSource(`docs/${it}.md`))
  const rows = matches(pages.join('\n'), /^(\|.*)$/gm).join('\n')
  const shown = matches(rows, /`(--[a-z-]+)/g)
  t.true(shown.length > 40)
  t.deepEqual(shown.filter(flag => !known.includes(flag)), [])
})

test('each metric and event that the manual names exists, unless it is called gone', t => {
  const metrics = matches([...readPages().values()].join('\n'), /`(millpond_\w+)`/g)
  const gone = matches(readSource('CHANGELOG.md'), /`(millpond_\w+)` (?:is|are) gone/g)
  const events = rowsOf(sectionOf(readSource('docs/monitoring.md'), 'Logs and events'))
    .flatMap(([names = '']) => spansOf(names))
  t.true(metrics.length > 20 && events.length > 20)
  t.deepEqual(metrics.filter(name => !new RegExp(`\\b${name}\\b`).test(product)), gone)
  t.deepEqual(events.filter(name => !product.includes(`type: '${name}'`)), [])
})
