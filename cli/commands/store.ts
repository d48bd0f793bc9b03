/**
 * `millpond store`: inspects, verifies, compacts or backs up the files in a data directory, without
 * a cluster (docs/backup.md).
 */
import { readdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { isToken, describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { backUpStores, compactStore, type BeginStep, inspectStore, STORE_PARTS, type StoredAmount,
  type StoreSizes, verifyStore, type StoreDamage } from '../../storage/stores/sqlite-tools.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { writeText, table } from '../output.js'
import { startProgress, type Progress } from '../progress.js'

export type StoreVerb = 'inspect' | 'verify' | 'compact' | 'backup'

export interface StoreFlags {
  readonly cache?: string
  readonly json?: boolean
  /** The target directory of a backup. */
  readonly to?: string
}

interface StoreReport {
  readonly cache: string
  readonly facts: StoreSizes | StoreDamage
  readonly text: string
}

export async function runStore (verb: StoreVerb, dir: string, flags: StoreFlags): Promise<number> {
  let progress: Progress | undefined
  const begin: BeginStep = (label, total) => {
    progress?.stop()
    progress = startProgress({ label, total, stream: process.stderr })
    return done => progress?.update(done)
  }
  const reports = await starting(
    reportsOf(verb, storesIn(dir, flags), flags, process.stderr.isTTY ? begin : undefined)
  ).finally(() => progress?.stop())
  await writeText(
    flags.json === true
      ? `${JSON.stringify({ caches: reports.map(({ cache, facts }) => ({ cache, ...facts })) })}\n`
      : reports.map(({ cache, text }) => `${cache}: ${text}`).join('')
  )
  const damaged = reports.filter(({ facts }) => 'damaged' in facts && facts.damaged > 0)
  if (damaged.length === 0) return EXIT.ok
  throw new CommandError(
    EXIT.no,
    `the store of ${damaged.map(({ cache }) => cache).join(', ')} is damaged. A node ` +
      'quarantines damaged data and fetches it from other replicas when it first reads it, ' +
      'which for cold shards may be long after it starts. See docs/backup.md'
  )
}

/** A write-ahead log without its database file counts as a store, which is damaged. */
function storesIn (dir: string, { cache }: StoreFlags): string[] {
  const advice = "give the node's --data directory"
  let files: string[]
  try {
    files = readdirSync(dir)
  } catch (error) {
    throw new ConfigError(`directory ${describe(dir)}: ${messageOf(error)}; ${advice}`)
  }
  const all = new Set(files.flatMap(file => /^(.+)\.sqlite(?:-wal)?$/.exec(file)?.[1] ?? []))
  const meant = [...all].filter(name => isToken(name) && name === (cache ?? name)).sort()
  if (meant.length > 0) return meant.map(name => join(dir, `${name}.sqlite`))
  const which = cache === undefined ? '' : ` of --cache ${describe(cache)}`
  throw new ConfigError(`directory ${describe(dir)}: it has no store${which}; ${advice}`)
}

async function reportsOf (
  verb: StoreVerb,
  paths: readonly string[],
  { to = '' }: StoreFlags,
  begin: BeginStep | undefined
): Promise<StoreReport[]> {
  switch (verb) {
    case 'inspect':
      return paths.map(path => sizesReport(path, inspectStore(path, limits, begin)))
    case 'verify':
      return paths.map(path => damageReport(path, verifyStore(path, limits, begin), ''))
    case 'compact':
      return paths.map(path => {
        const facts = compactStore(path, limits, begin)
        const sizes = `from ${figure(facts.bytesBefore)} to ${figure(facts.bytesAfter)} bytes`
        return damageReport(
          path,
          facts,
          facts.damaged > 0 ? ', not compacted' : `, compacted ${sizes}`
        )
      })
    case 'backup':
      return [...backUpStores(paths, to, limits, begin)].map(([path, facts]) =>
        damageReport(path, facts, `, ${figure(facts.fileBytes)} bytes copied to ${to}`)
      )
  }
}

const figure = (n: number): string => n.toLocaleString('en-US')

function damageReport (path: string, facts: StoreDamage, done: string): StoreReport {
  const { damaged, findings } = facts
  const more = damaged > findings.length ? [`and ${figure(damaged - findings.length)} more`] : []
  const lines = [`${damaged === 0 ? 'intact' : 'damaged'}${done}`, ...findings, ...more]
  return { cache: basename(path, '.sqlite'), facts, text: `${lines.join('\n  ')}\n` }
}

function sizesReport (path: string, facts: StoreSizes): StoreReport {
  const row = (name: string, { count, bytes }: StoredAmount): string[] => {
    return [`  ${name.replace(/[A-Z]/, ' $&').toLowerCase()}`, figure(count), figure(bytes)]
  }
  const parts = table(
    ['', 'count', 'bytes'],
    [['  file', '', figure(facts.fileBytes)], ['  wal', '', figure(facts.walBytes)],
      ...STORE_PARTS.map(part => row(part, facts[part])),
      ...facts.longestTails.map(tail => row(`log of shard ${tail.shard}`, tail))]
  )
  const text = `schema version ${facts.schemaVersion}\n${parts}`
  return { cache: basename(path, '.sqlite'), facts, text }
}
