/**
 * `millpond store`: inspects, verifies, compacts or backs up the files in a data directory, without
 * a cluster (docs/backup.md). It includes the directories that `--processes` has made there, or a
 * backup would silently lack most of the data.
 */
import { readdirSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { isToken, describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { backUpStores, compactStore, type BeginStep, inspectStore, STORE_PARTS, type StoredAmount,
  type StoreSizes, verifyStore, type StoreDamage } from '../../storage/stores/sqlite-tools.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { writeText, table } from '../output.js'
import { directoryOfProcess, laterProcessesIn } from '../processes.js'
import { startProgress, type Progress } from '../progress.js'

export type StoreVerb = 'inspect' | 'verify' | 'compact' | 'backup'

export interface StoreFlags {
  readonly cache?: string
  readonly json?: boolean
  /** The target directory of a backup. */
  readonly to?: string
}

interface StoreReport {
  readonly path: string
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
    reportsOf(verb, dir, flags, process.stderr.isTTY ? begin : undefined)
  ).finally(() => progress?.stop())
  const caches = reports.map(({ path, facts }) => ({ ...identityOf(path, dir), ...facts }))
  await writeText(
    flags.json === true
      ? `${JSON.stringify({ caches })}\n`
      : reports.map(({ path, text }) => `${labelOf(path, dir)}: ${text}`).join('')
  )
  const damaged = reports.filter(({ facts }) => 'damaged' in facts && facts.damaged > 0)
  if (damaged.length === 0) return EXIT.ok
  throw new CommandError(
    EXIT.no,
    `the store of ${damaged.map(({ path }) => labelOf(path, dir)).join(', ')} is damaged. A node ` +
      'quarantines damaged data and fetches it from other replicas when it first reads it, ' +
      'which for cold shards may be long after it starts. See docs/backup.md'
  )
}

/** `directory` is left out for a store of the first or only process. */
function identityOf (path: string, dir: string): { cache: string, directory?: string } {
  const directory = relative(dir, dirname(path))
  return { cache: basename(path, '.sqlite'), ...directory !== '' && { directory } }
}

function labelOf (path: string, dir: string): string {
  const { cache, directory } = identityOf(path, dir)
  return directory === undefined ? cache : `${cache} in ${directory}`
}

const DIRECTORY_ADVICE = "give the node's --data directory"

/** @throws ConfigError if there is none */
function storesOfAllProcesses (dir: string, flags: StoreFlags): string[] {
  const paths = [1, ...laterProcessesIn(dir)]
    .flatMap(number => storesIn(directoryOfProcess(dir, number), flags))
  if (paths.length > 0) return paths
  const which = flags.cache === undefined ? '' : ` of --cache ${describe(flags.cache)}`
  throw new ConfigError(`directory ${describe(dir)}: it has no store${which}; ${DIRECTORY_ADVICE}`)
}

/** A write-ahead log without its database file counts as a store, which is damaged. */
function storesIn (dir: string, { cache }: StoreFlags): string[] {
  let files: string[]
  try {
    files = readdirSync(dir)
  } catch (error) {
    throw new ConfigError(`directory ${describe(dir)}: ${messageOf(error)}; ${DIRECTORY_ADVICE}`)
  }
  const all = new Set(files.flatMap(file => /^(.+)\.sqlite(?:-wal)?$/.exec(file)?.[1] ?? []))
  const meant = [...all].filter(name => isToken(name) && name === (cache ?? name)).sort()
  return meant.map(name => join(dir, `${name}.sqlite`))
}

async function reportsOf (
  verb: StoreVerb,
  dir: string,
  flags: StoreFlags,
  begin: BeginStep | undefined
): Promise<StoreReport[]> {
  const paths = storesOfAllProcesses(dir, flags)
  const { to = '' } = flags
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
      return [...backUpStores(paths, to, limits, begin, dir)].map(([path, facts]) =>
        damageReport(path, facts, `, ${figure(facts.fileBytes)} bytes copied to ${to}`)
      )
  }
}

const figure = (n: number): string => n.toLocaleString('en-US')

function damageReport (path: string, facts: StoreDamage, done: string): StoreReport {
  const { damaged, findings } = facts
  const more = damaged > findings.length ? [`and ${figure(damaged - findings.length)} more`] : []
  const lines = [`${damaged === 0 ? 'intact' : 'damaged'}${done}`, ...findings, ...more]
  return { path, facts, text: `${lines.join('\n  ')}\n` }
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
  return { path, facts, text }
}
