/**
 * A progress line that is redrawn in place while a command runs, and removed when it ends. It is
 * drawn only on a terminal, so logs and pipes stay clean (SPEC I11). cli-progress is imported here
 * and nowhere else.
 *
 *   rows [========------------] 42 %  120,000  35,100/s  ETA 5s
 *
 * The rate is the average since the start. A percentage is shown only if the total is known.
 */
import { fstatSync, statSync } from 'node:fs'
import cliProgress from 'cli-progress'
import { intervals } from '../engine/timing.js'
import { Topology } from '../engine/topology/topology.js'
import type { MillpondClient } from '../node/client.js'

const REDRAWS_PER_SECOND = 10
const BAR_CHARS = 20

export interface ProgressOptions {
  /** The word before the numbers, such as `rows`. */
  readonly label: string
  /** The expected count. Without it or `share`, no percentage is shown. */
  readonly total?: number | undefined
  /** In place of a total: the part that is done, from 0 to 1, such as of the bytes of a file. */
  readonly share?: () => number | undefined
  /** In place of calls of `update`: how many are done by now. */
  readonly count?: () => number | undefined
  /** Where to draw, mostly process.stderr: standard output is for results. */
  readonly stream: NodeJS.WritableStream & { readonly isTTY?: boolean }
}

export interface Progress {
  /**
   * @param count how many are done by now
   * @param extra a few words to append. Default: those of the last call
   */
  update(count: number, extra?: string): void
  /** Writes a permanent line above the progress line. It also works without a terminal. */
  say(line: string): void
  /**
   * Removes the line and stops the redraw timer, which would keep the process alive. It may be
   * called repeatedly.
   */
  stop(): void
}

export interface ProgressState {
  readonly label: string
  /** Undefined until the first update. */
  readonly count: number | undefined
  readonly share: number | undefined
  readonly tookMs: number
}

export function progressLine ({ label, count, share, tookMs }: ProgressState): string {
  const figure = (n: number): string => Math.round(n).toLocaleString('en-US')
  const amounts = count === undefined
    ? []
    : [figure(count), `${figure(tookMs > 0 ? count * 1000 / tookMs : 0)}/s`]
  if (share === undefined) return `${label} ${amounts.length === 0 ? '...' : amounts.join('  ')}`
  const part = Math.min(1, share) // a file may grow while it is read
  const bar = '='.repeat(Math.floor(part * BAR_CHARS)).padEnd(BAR_CHARS, '-')
  const left = part > 0 ? [`ETA ${timeLeft(tookMs * (1 - part) / part)}`] : []
  return [`${label} [${bar}] ${Math.floor(part * 100)} %`, ...amounts, ...left].join('  ')
}

function timeLeft (ms: number): string {
  const seconds = Math.ceil(ms / 1000)
  return seconds < 120 ? `${seconds}s` : `${Math.ceil(seconds / 60)}min`
}

export function startProgress (options: ProgressOptions): Progress {
  const { label, total, share, stream } = options
  const write = (line: string): void => void stream.write(`${line}\n`)
  if (stream.isTTY !== true) return { update () {}, say: write, stop () {} }
  const startMs = performance.now()
  let count: number | undefined
  let [words, isStopped] = ['', false]
  const bar = new cliProgress.SingleBar({
    stream,
    format: () => {
      count = options.count?.() ?? count
      const part = total === undefined ? share?.() : (count ?? 0) / Math.max(1, total)
      const tookMs = performance.now() - startMs
      return `${progressLine({ label, count, share: part, tookMs })}  ${words}`.trimEnd()
    },
    fps: REDRAWS_PER_SECOND,
    clearOnComplete: true,
    // Cut the line at the terminal's width instead of switching its wrapping off: a process that is
    // killed would leave it off.
    linewrap: true,
    // The command ends by its own rules on SIGINT, and calls stop on its way out.
    gracefulExit: false
  })
  bar.start(0, 0)
  return {
    update (done, extra = words) {
      count = done
      words = extra
      bar.update({}) // redraws if that is due, because blocking work lets no timer run
    },
    say (line) {
      bar.stop()
      write(line)
      if (!isStopped) bar.start(0, 0)
    },
    stop () {
      isStopped = true
      bar.stop()
    }
  }
}

/*
 * Estimates how much of a file or a cache a command has processed. The estimate is made along the
 * way, because counting rows or records first would take as long as the work itself.
 */

export interface FileShare {
  /** Takes the number of bytes that were read so far, before any gunzip. */
  readonly onBytes: (bytes: number) => void
  /** Undefined for a pipe. */
  readonly share: () => number | undefined
}

/** @param file a path, or '-' for standard input */
export function shareOfFile (file: string): FileShare {
  const size = sizeOfInput(file)
  let read = 0
  return {
    onBytes: bytes => {
      read = bytes
    },
    share: () => size === 0 ? undefined : read / size
  }
}

function sizeOfInput (file: string): number {
  try {
    const stats = file === '-' ? fstatSync(0) : statSync(file)
    return stats.isFile() ? stats.size : 0
  } catch {
    return 0 // reading the file will report the error
  }
}

export interface CacheWalk {
  readonly label: string
  readonly cache: string
  /** An export goes shard by shard; a scan and a query go by placement groups. */
  readonly order: 'shards' | 'groups'
  /**
   * Whether results are printed as they arrive. A terminal that shows them needs no progress line.
   */
  readonly isPrinting: boolean
}

export interface WalkProgress extends Pick<Progress, 'stop'> {
  /** Counts one more record, which has this key. */
  passed(key: string): void
}

/**
 * Keys are spread evenly, so the position of the last key's shard gives the fraction that is done.
 */
export async function startWalkProgress (
  client: MillpondClient,
  { label, cache, order, isPrinting }: CacheWalk
): Promise<WalkProgress> {
  if (!process.stderr.isTTY || (isPrinting && process.stdout.isTTY)) {
    return { passed () {}, stop () {} }
  }
  const topology = await topologyOf(client, cache)
  const shareAt = topology && shareOfShards(topology, order)
  let last: string | undefined
  let count = 0
  const progress = startProgress({
    label,
    stream: process.stderr,
    share: () => last === undefined ? undefined : shareAt?.(last)
  })
  return {
    passed (key) {
      last = key
      progress.update(++count)
    },
    stop: () => progress.stop()
  }
}

export function shareOfShards (
  topology: Topology,
  order: CacheWalk['order']
): (key: string) => number {
  const shards = order === 'shards'
    ? [...topology.allShards()]
    : [...topology.allGroups()].flatMap(group => topology.shardsOf(group))
  const places = new Map(shards.map((shard, place) => [shard, place]))
  return key => (places.get(topology.shardOf(key)) ?? 0) / shards.length
}

/** Returns undefined if no node answers. The command then continues, and reports its own error. */
async function topologyOf (client: MillpondClient, cache: string): Promise<Topology | undefined> {
  const options = { maxCountAgeMs: intervals.liveCountAgeMs }
  return await Promise.any(client.nodes.map(async node => {
    const shape = (await client.statusOf(node, options)).caches[cache]
    if (shape === undefined) throw new Error(`${node} does not run ${cache}`)
    return new Topology(shape)
  })).catch(() => undefined)
}
