/**
 * `millpond bridge`: runs the bridge that a file describes, until a signal stops it. The first
 * signal lets it finish and acknowledge what it has read. Ending it at once loses nothing either,
 * except on a plain subject.
 */
import { dirname, resolve } from 'node:path'
import { Bridge } from '../../connectors/bridges/bridge.js'
import type { BridgeConfig } from '../../connectors/bridges/config.js'
import { connectorMetrics, type RetryEvent } from '../../connectors/common.js'
import { messageOf } from '../../engine/base/thrown.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import { withoutLogin } from '../../replication/nats/dialer.js'
import { assertRuns, withClient, type ClusterFlags } from '../client.js'
import { CommandError, EXIT } from '../failure.js'
import { observe, type ObservationFlags } from '../observation.js'
import { writeNdjson } from '../output.js'
import { loadConfigFile } from '../settings.js'
import { onInterrupt } from '../terminal.js'

export interface BridgeFlags extends ClusterFlags, ObservationFlags {
  readonly check?: boolean
}

export async function runBridge (file: string, flags: BridgeFlags): Promise<number> {
  const bridge = await readBridge(file)
  const { config } = bridge
  if (flags.check === true) {
    await writeNdjson([withConnections(config, withoutSecret)])
    return EXIT.ok
  }
  const interrupt = onInterrupt()
  const { signal } = interrupt
  const { cluster, client: { nats } } = flags
  const { logger, onEvent, measured, serve } = observe(flags, { cluster }, () => signal.aborted)
  let [isReady, deadLetters] = [false, 0]
  bridge.on('ready', () => {
    isReady = true
    logger.info({ cache: config.cache }, 'the bridge is running')
  }).on('retry', ({ error, attempt, delayMs }: RetryEvent) => {
    logger.warn({ reason: error.message, attempt, delayMs }, 'the bridge is retrying')
  }).on('warning', (text: string) => logger.warn({}, text)).on('deadLetter', (reason: string) => {
    // A wrong mapping refuses every message, so only the 1st, 10th, 100th and so on are logged.
    if (/^10*$/.test(`${++deadLetters}`)) logger.warn({ reason, deadLetters }, 'dead letter')
  })
  const server = await serve({
    shown: () => ({}),
    waitsFor: () => isReady ? undefined : 'the bridge has not connected yet',
    text: () => connectorMetrics(bridge.connectors)
  })
  try {
    await withClient({ ...flags, cache: config.cache }, async client => {
      if (config.deadLetters !== undefined) await assertRuns(client, cluster, config.deadLetters)
      await bridge.run(client, { signal, nats }).catch((error: unknown) => {
        if (isReady || !(error instanceof MillpondError)) throw error
        throw new CommandError(EXIT.unusable, error.message, error)
      })
    }, { ...measured, onEvent })
  } finally {
    interrupt.end()
    await server?.close()
  }
  const counts = Object.entries(bridge.connectors).map(([name, it]) => [name, it.counts] as const)
  await writeNdjson([{ ...Object.fromEntries(counts), deadLetters }])
  return EXIT.ok
}

/** @throws CommandError that names the file */
async function readBridge (file: string): Promise<Bridge> {
  const refuse = (why: string, cause: unknown): never => {
    throw new CommandError(EXIT.unusable, `${file}${why} ${messageOf(cause)}`, cause)
  }
  const given = await loadConfigFile(resolve(file))
    .catch((error: unknown) => refuse(' cannot be read:', error))
  const absolute = (name: string, text: string): string =>
    name.endsWith('File') && text !== '' ? resolve(dirname(file), text) : text
  try {
    return new Bridge(withConnections(given, absolute) as BridgeConfig)
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    return refuse(':', error)
  }
}

/** Changes the texts below `from` and `to`, but not the names of users' columns. */
function withConnections<T> (config: T, change: (name: string, text: string) => string): T {
  const below = (name: string, value: unknown): unknown => {
    if (typeof value === 'string') return change(name, value)
    if (Array.isArray(value) && name === 'servers') return value.map(it => below(name, it))
    if (!isPlainObject(value) || name === 'columns') return value
    return Object.fromEntries(Object.entries(value).map(([key, it]) => [key, below(key, it)]))
  }
  if (!isPlainObject(config)) return config
  return Object.fromEntries(
    Object.entries(config)
      .map(([name, it]) => [name, name === 'from' || name === 'to' ? below(name, it) : it])
  ) as T
}

function withoutSecret (name: string, text: string): string {
  if (name === 'url' || name === 'servers') return withoutLogin(text)
  return name === 'pass' || name === 'token' ? '***' : text
}
