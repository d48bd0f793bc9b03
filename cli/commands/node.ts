/**
 * `millpond node`: runs a node until SIGINT or SIGTERM. The node then leaves the cluster and makes
 * everything durable, and the command exits with status 0. The status is 1 if the node kept its
 * data in memory and could not hand all of it over.
 *
 * Standard output gets one line when the node is ready, so that a script can wait for it before it
 * stops the next node. Everything else goes to the log. With `--processes`, the node reports to its
 * supervisor instead, which prints one line for all (cli/commands/supervisor.ts).
 */
import { runAllStepsInOrder } from '../../engine/async/concurrency.js'
import { messageOf } from '../../engine/base/thrown.js'
import { AbortedError, ClosedError, PermissionError, TimeoutError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { defaultSettings } from '../../node/config.js'
import type { MillpondEvent, OnMillpondEvent } from '../../node/events.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import type { Logger } from '../../node/observe/logger.js'
import { openNode } from '../../node/open-node.js'
import { keepHeapTight } from '../../node/system.js'
import { READY_REPORT_MS } from '../../node/wiring.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { observe } from '../observation.js'
import { settingsOfProcess } from '../processes.js'
import { aborted, onInterrupt } from '../terminal.js'
import type { NodeFlags } from './settings.js'
import { printReady, type SupervisorLink } from './supervised.js'

/*
 * Holds back permission errors until the node has started. NATS denies each subject separately, so
 * a node with the login of another role would log a warning for each, and hide the one line that
 * says why its start failed.
 */

class StartupDenials {
  /** Keyed by message; undefined once the node has started. */
  #held: Map<string, MillpondEvent> | undefined = new Map()

  constructor (private readonly onEvent: OnMillpondEvent, private readonly limits: Limits) {}

  receive (event: MillpondEvent): void {
    const error = event.type === 'connection-problem' ? event.error : undefined
    const held = this.#held
    if (!(error instanceof PermissionError) || !held || held.size >= this.limits.maxStatusItems) {
      return this.onEvent(event)
    }
    held.set(error.message, event)
  }

  /** Passes on the denials that have not kept the node from starting. */
  started (): void {
    const held = this.#held?.values() ?? []
    this.#held = undefined
    for (const event of held) this.onEvent(event)
  }
}

/**
 * Logs when a node stops being ready, for example because the only replicas of a placement group
 * were killed (SPEC H9). Otherwise only /readyz would show it. Each new reason is logged, and so is
 * the return to readiness.
 *
 * The node must be waiting at two checks in a row, because every ordinary move of a placement group
 * causes a short wait.
 * @returns a function that stops the checks
 */
function logReadinessChanges (node: Pick<MillpondNode, 'waitsFor'>, logger: Logger): () => void {
  let hasWaited = false
  let loggedReason: string | undefined
  const timer = setInterval(() => {
    const reason = node.waitsFor
    if (hasWaited && reason !== loggedReason) {
      if (reason === undefined) logger.warn({}, 'ready again')
      else logger.warn({ reason }, 'no longer ready')
      loggedReason = reason
    }
    hasWaited = reason !== undefined
  }, READY_REPORT_MS)
  return () => clearInterval(timer)
}

/** @param link set if this is one of several processes */
export async function runNode (flags: NodeFlags, link?: SupervisorLink): Promise<number> {
  const interrupt = onInterrupt()
  try {
    const signal = link ? AbortSignal.any([interrupt.signal, link.signal]) : interrupt.signal
    await runUntilStopped(flags, signal, link)
  } finally {
    interrupt.end()
  }
  return EXIT.ok
}

/** A login that is bound to the name of a node fits only the first process. */
function withLoginAdvice ({ status, message, cause }: CommandError): CommandError {
  return new CommandError(
    status,
    `${message}. With --processes, nodes of several names share one login, so run millpond ` +
      'permissions --role node without --name',
    cause
  )
}

async function runUntilStopped (
  given: NodeFlags,
  signal: AbortSignal,
  link: SupervisorLink | undefined
): Promise<void> {
  const flags = link === undefined
    ? given
    : { ...given, ...settingsOfProcess({ ...given, processes: link.processes }, link.number) }
  const { config, config: { cluster, name }, limits } = flags
  const cache = Object.keys(config.caches).join()
  const { logger, onEvent, measured, serve: serveMetrics } = observe(
    flags,
    {
      cluster,
      ...name === undefined ? {} : { self: name },
      ...link && { process: String(link.number) }
    },
    () => signal.aborted
  )
  let isHandedOver = true
  const server = await serveMetrics(
    link && { shown: () => ({}), waitsFor: () => link.othersWaitFor }
  )
  if (server !== undefined) link?.reportHealth(() => measured.metrics?.health().reason)
  const denials = new StartupDenials(onEvent, limits)
  const node = await starting(openNode(config, {
    limits,
    ...measured,
    signal,
    onEvent (event) {
      if (event.type === 'drain-ended') isHandedOver = false
      return denials.receive(event)
    }
  })).catch(async (error: unknown) => {
    await server?.close()
    if (!(error instanceof CommandError)) throw error
    if (error.cause instanceof AbortedError) return undefined
    throw link && error.cause instanceof PermissionError ? withLoginAdvice(error) : error
  })
  if (node === undefined) return logger.info({}, 'stopped')
  denials.started()
  link?.joined(node.name)
  // A share of the default budget is no request to trade speed for memory.
  if (given.config.memoryBudgetBytes !== undefined && config.memoryBudgetBytes !== undefined) {
    keepHeapTight(config.memoryBudgetBytes)
  }
  try {
    // A damaged node is ready only once the salvage has accepted the loss.
    const salvaging = flags.salvage === true ? salvage(node, logger) : undefined
    salvaging?.catch(() => {}) // awaited below, unless the command ends first
    const hasAll = await waitUntilReady(node, logger, signal)
    if (hasAll && salvaging !== undefined) {
      await Promise.race([salvaging, aborted(signal)])
      if (signal.aborted) logger.error({}, 'salvage interrupted: start with --salvage again')
    }
    if (hasAll && !signal.aborted) {
      // A cache may need other nodes to be restarted first (see MillpondNode.whenReady).
      const caches = Object.values(node.status().caches)
      logger.info({
        node: node.name,
        cache,
        ...caches.length === 1 && { shards: caches[0]?.shards, replicas: caches[0]?.replicas },
        data: config.dataDir ?? null,
        durability: config.dataDir === undefined
          ? null
          : config.durability ?? defaultSettings.durability,
        metricsPort: server?.port ?? null,
        waitsFor: caches.find(({ waitsFor }) => waitsFor !== undefined)?.waitsFor ?? null
      }, 'ready')
      const metrics = server?.url
      const facts = { node: node.name, cluster, cache, ...metrics !== undefined && { metrics } }
      if (link === undefined) printReady(facts, flags.json)
      else link.ready(facts)
      const stopLogging = logReadinessChanges(node, logger)
      await Promise.race([aborted(signal), node.ended]).finally(stopLogging)
    }
  } finally {
    logger.info({}, 'stopping')
    // A supervisor that finds the port closed may kill the node while it hands over.
    await runAllStepsInOrder([() => close(node), async () => await server?.close()])
  }
  if (!isHandedOver && config.dataDir === undefined) {
    throw new CommandError(
      EXIT.no,
      `${node.name} stopped before other nodes had all its data of ${cache}, so the rest is ` +
        'lost. Run nodes with --data to keep it on disk'
    )
  }
  logger.info({}, 'stopped')
}

/**
 * Waits for readiness, and periodically logs the reason for the wait: an operator may have to
 * restart another node.
 * @returns false if the command was interrupted, or the node has ended by itself
 */
async function waitUntilReady (
  node: MillpondNode,
  logger: Logger,
  signal: AbortSignal
): Promise<boolean> {
  for (;;) {
    try {
      await node.whenReady({ timeoutMs: READY_REPORT_MS, signal })
      return true
    } catch (error) {
      if (signal.aborted || error instanceof ClosedError) return false
      if (!(error instanceof TimeoutError)) throw error
      logger.info({ reason: node.waitsFor }, 'not ready yet')
    }
  }
}

async function salvage (node: MillpondNode, logger: Logger): Promise<void> {
  const report = await node.salvage()
  for (const shard of report) {
    if (shard.refused !== undefined) logger.error({ ...shard }, 'not salvaged')
    else if (shard.unconfirmed !== undefined) {
      logger.error(
        { ...shard },
        'salvaged on this node only; keep writers stopped until the replicas are identical'
      )
    } else if (shard.entries > 0) logger.info({ ...shard }, 'salvaged')
  }
  logger.info(
    { entries: report.reduce((sum, { entries }) => sum + entries, 0) },
    'salvage finished'
  )
}

/**
 * @throws CommandError with status 3 if another process has taken the name, whatever else went
 *   wrong, because a supervisor must not restart this one. Otherwise it throws what closing the
 *   node throws
 */
async function close (node: MillpondNode): Promise<void> {
  const closing = node.close()
  closing.catch(() => {}) // awaited below
  const why = await node.ended
  if (why === undefined) return await closing
  const failed = why.cause === undefined ? '' : `; ${messageOf(why.cause)}`
  throw new CommandError(EXIT.replaced, `${why.message}${failed}`, why)
}
