/**
 * How `millpond node --processes` divides the settings and the data directory of a machine among
 * its processes, each of which is an ordinary node. Processes are numbered from 1.
 *
 * The first process has the name, the directory and the port that a single node would have. So a
 * single node keeps its data when it gets more processes.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { errorCodeOf, messageOf } from '../engine/base/thrown.js'
import { describe, isToken, MAX_NAME_CHARS } from '../engine/checks/arguments.js'
import { ConfigError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { defaultSettings, type NodeConfig } from '../node/config.js'
import { defaultBudgetBytes } from '../node/system.js'

/** A cache has at most 64 placement groups by default, so further processes would get none. */
export const MAX_PROCESSES = 64
/** The smallest value of the setting memoryBudgetBytes. */
const MIN_BUDGET_BYTES = 1024
const MAX_PORT = 65_535

export interface MachineSettings {
  readonly config: NodeConfig
  readonly limits: Limits
  readonly processes: number
  readonly metricsPort?: number | undefined
}

/** The suffix has a letter, so that it does not collide with machines named `a` and `a-2`. */
export function nameOfProcess (name: string, number: number): string {
  return number === 1 ? name : `${name}-p${number}`
}

export function directoryOfProcess (dataDir: string, number: number): string {
  return number === 1 ? dataDir : join(dataDir, `process-${number}`)
}

/** Without a name, each process draws its own and keeps it in its directory, as any node does. */
export function settingsOfProcess (
  { config, processes, metricsPort }: MachineSettings,
  number: number
): Pick<MachineSettings, 'config' | 'metricsPort'> {
  const { name, dataDir, memoryBudgetBytes } = config
  return {
    config: {
      ...config,
      expectNodes: expectedMachines(config) * processes,
      ...name !== undefined && { name: nameOfProcess(name, number) },
      ...dataDir !== undefined && {
        dataDir: directoryOfProcess(dataDir, number),
        memoryBudgetBytes: Math.floor((memoryBudgetBytes ?? defaultBudgetBytes()) / processes)
      }
    },
    metricsPort: metricsPort === undefined || metricsPort === 0
      ? metricsPort
      : metricsPort + number - 1
  }
}

/**
 * `expectNodes` counts machines here. Otherwise the processes of one new machine would satisfy it,
 * and start an empty cache while the other machines are down.
 */
function expectedMachines ({ expectNodes, caches }: NodeConfig): number {
  return expectNodes ??
    Math.max(...Object.values(caches).map(({ replicas }) => replicas ?? defaultSettings.replicas))
}

/** @throws ConfigError if a setting is valid for one node, but not for this many */
export function assertDivisible (
  { config, limits, processes, metricsPort }: MachineSettings
): void {
  const { name, memoryBudgetBytes = Infinity } = config
  if (processes === 1) return
  if (name !== undefined && !isToken(nameOfProcess(name, processes))) {
    const suffix = nameOfProcess('', processes)
    throw new ConfigError(
      `node name ${describe(name)} is too long for ${processes} processes, which add up to ` +
        `"${suffix}". Use at most ${MAX_NAME_CHARS - suffix.length} characters`
    )
  }
  if (metricsPort !== undefined && metricsPort + processes - 1 > MAX_PORT) {
    throw new ConfigError(
      `metrics port ${metricsPort} is too high for ${processes} processes, which take ` +
        `consecutive ports. Use at most ${MAX_PORT - processes + 1}`
    )
  }
  if (memoryBudgetBytes < MIN_BUDGET_BYTES * processes) {
    throw new ConfigError(
      `the memory budget of ${memoryBudgetBytes} bytes is too small for ${processes} processes, ` +
        `which share it. Give at least ${MIN_BUDGET_BYTES} bytes for each`
    )
  }
  if (expectedMachines(config) * processes > limits.maxMembers) {
    throw new ConfigError(
      `${expectedMachines(config)} machines with ${processes} processes each are more than the ` +
        `${limits.maxMembers} nodes that a cluster can have. Lower --processes or --expect-nodes`
    )
  }
}

/**
 * The numbers of the processes after the first that have a directory, in ascending order.
 * @throws ConfigError
 */
export function laterProcessesIn (dataDir: string): number[] {
  return filesIn(dataDir).flatMap(file => /^process-([2-9]|[1-9]\d+)$/.exec(file)?.[1] ?? [])
    .map(Number).sort((a, b) => a - b)
}

/** The paths of the stores in the directory of one process. @throws ConfigError */
export function storesOfProcess (dataDir: string, number: number): string[] {
  const directory = directoryOfProcess(dataDir, number)
  return filesIn(directory).filter(file => file.endsWith('.sqlite'))
    .map(file => join(directory, file))
}

/** If the path is no directory, the node that opens it creates it or reports that. */
function filesIn (directory: string): string[] {
  try {
    return readdirSync(directory)
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes(errorCodeOf(error))) return []
    throw new ConfigError(
      `data directory ${describe(directory)} cannot be listed: ${messageOf(error)}. Check its ` +
        'permissions',
      error
    )
  }
}
