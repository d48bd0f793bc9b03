/** The resource use of a running node: memory and descriptors from /proc, timers, and files. */
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { answerOf, type MillpondProcess } from './millpond.js'

export interface Usage {
  readonly mebibytes: number
  /** The objects and buffers that are in use. */
  readonly liveMebibytes: number
  readonly descriptors: number
  /** Includes other handles that keep the process alive. */
  readonly timers: number
  readonly diskMebibytes: number
}

const MEBIBYTE = 1024 * 1024

/** The most memory that this process ever had. */
export function peakMebibytes (): number {
  return Math.round(process.resourceUsage().maxRSS / 1024)
}

/** @param folder the data directory. A missing one counts as empty */
export async function usageOf (node: MillpondProcess, folder: string): Promise<Usage> {
  const { pid } = node.child
  const status = await readFile(`/proc/${pid}/status`, 'utf8')
  const [, kibibytes = '0'] = /^VmRSS:\s+(\d+) kB$/m.exec(status) ?? []
  const files = await readdir(folder).catch(() => [])
  const sizes = await Promise.all(
    files.map(file => stat(join(folder, file)).then(({ size }) => size, () => 0))
  )
  return {
    mebibytes: Math.round(Number(kibibytes) / 1024),
    descriptors: (await readdir(`/proc/${pid}/fd`)).length,
    timers: await answerOf(node, 'timers') as number,
    liveMebibytes: Math.round(await answerOf(node, 'heap') as number / MEBIBYTE * 10) / 10,
    diskMebibytes: Math.round(sizes.reduce((sum, size) => sum + size, 0) / MEBIBYTE)
  }
}
