/**
 * `millpond split CACHE` and `millpond merge CACHE` (SPEC R69). `--to` is required, so that
 * repeating the command changes nothing.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ConfigError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import type { MillpondClient } from '../../../node/client.js'
import { withClient, type ClusterFlags } from '../../cluster.js'
import { CommandError, EXIT } from '../../failure.js'
import { askMembers } from '../../members.js'
import { writeNdjson } from '../../output.js'
import { POLL_OPTIONS, reshardingObstacles, printEachOnce } from './obstacles.js'

export interface ShardsFlags extends ClusterFlags {
  readonly to?: number
}

export async function runResharding (
  how: 'split' | 'merge',
  cache: string,
  flags: ShardsFlags
): Promise<number> {
  await withClient(flags, async client => {
    const wanted = flags.to
    if (wanted === undefined) {
      const { shards } = await progressOf(client, cache)
      throw new ConfigError(
        `--to is missing. Give the new number of shards: cache ${JSON.stringify(cache)} has ` +
          `${shards}, and a ${how} ${how === 'split' ? 'doubles' : 'halves'} them`
      )
    }
    await untilChanged(client, cache, wanted, () => client[how](cache, wanted))
  })
  return EXIT.ok
}

/** @throws CommandError if no node runs the cache */
async function progressOf (client: MillpondClient, cache: string) {
  const { nodes, unanswered } = await askMembers(client, POLL_OPTIONS)
  const all = nodes.flatMap(({ node, caches: { [cache]: it } }) => it ? [{ node, ...it }] : [])
  const [latest] = all.toSorted((a, b) => (b.history ?? '').length - (a.history ?? '').length)
  if (latest === undefined) {
    throw new CommandError(EXIT.no, `no reachable node runs cache ${JSON.stringify(cache)}`)
  }
  const waiting = all.filter(it => it.history !== latest.history || (it.parentsLeft ?? 0) > 0)
  const parentsLeft = all.reduce((sum, it) => sum + (it.parentsLeft ?? 0), 0)
  const away = all.flatMap(it => it.away ?? [])
  return {
    shards: latest.shards,
    waiting,
    parentsLeft,
    away,
    silent: unanswered.map(({ node }) => node)
  }
}

async function untilChanged (
  client: MillpondClient,
  cache: string,
  wanted: number,
  ask: () => Promise<void>
): Promise<void> {
  const printReasons = printEachOnce()
  let [last, isAsked] = ['', false]
  for (;; await sleep(intervals.liveViewMs)) {
    const { shards, waiting, parentsLeft, away, silent } = await progressOf(client, cache)
    printReasons([
      ...waiting.flatMap(it => reshardingObstacles(it.node, it)),
      ...away.map(node => `${node} is down, and will apply the change when it is back`),
      ...silent.map(node => `${node} does not answer`)
    ])
    if (shards === wanted) {
      const line = { cache, shards, nodesLeft: waiting.length + silent.length, parentsLeft }
      if (JSON.stringify(line) !== last) await writeNdjson([line])
      last = JSON.stringify(line)
      if (line.nodesLeft === 0) return
    } else if (!isAsked || silent.length === 0) {
      // Ask again: the node that took the request may have died before passing it on.
      await ask()
      isAsked = true
    }
  }
}
