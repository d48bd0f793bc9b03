/** Programs that use the library in ways that look harmless (SPEC S7). */
import { readFile } from 'node:fs/promises'
import { fileOf } from '../machines/millpond.js'
import { SuiteProcess } from '../machines/suite-process.js'
import type { Scenario } from '../scenario.js'
import type { LoopConfig } from '../work/loop-process.js'

const LOOP_PROGRAM = fileOf('../work/loop-process.js')
const LOOP_NODE = 'program'
const LOOP_RECORDS = 500
/** Shorter than the failure timeout: the others have not taken over anything yet. */
const WRITES_FOR_MS = 2800
/**
 * A busy machine flushes and stores late, but a program that never yields would not do so at all.
 */
const LATE_MS = 1000

export const programScenarios: readonly Scenario[] = [{
  name: 'writes-in-a-loop',
  shows: 'a program that awaits buffered writes one by one loses few of them when it is killed',
  nodes: ['a', 'b'],
  replicas: 3,
  run: async ({ cluster, truth, until, expect }) => {
    const { folder, ...config } = {
      ...cluster.childConfig(),
      access: cluster.nats.accessOf('nodes')
    }
    const file = `${folder}-loop.txt`
    const program: LoopConfig = {
      ...config,
      name: LOOP_NODE,
      data: cluster.dataOf(LOOP_NODE),
      file,
      records: LOOP_RECORDS
    }
    const child = new SuiteProcess(LOOP_PROGRAM, program)
    const written = async (): Promise<ReadonlyArray<readonly [n: number, atMs: number]>> => {
      const text = await readFile(file, 'utf8').catch(() => '')
      return text.split('\n').slice(0, -1).map(line => {
        const [n = 0, atMs = 0] = line.split(' ').map(Number)
        return [n, atMs] as const
      })
    }
    await until(async () => {
      const [first, last] = [(await written())[0], (await written()).at(-1)]
      return first !== undefined && last !== undefined && last[1] - first[1] > WRITES_FOR_MS
    }, 'the program to write').catch(async (error: unknown) => {
      await child.kill() // it would write for ever
      throw error
    })
    const killedMs = Date.now()
    cluster.onFault(`kill ${LOOP_NODE}`)
    await child.kill()
    await cluster.startNode(LOOP_NODE)
    const acked = (await written()).findLast(([, atMs]) => atMs < killedMs - LATE_MS)?.[0] ?? 0
    const keys = Array.from({ length: LOOP_RECORDS }, (_, i) => `loop${i}`)
    const records = await cluster.cache.getMany(keys)
    const lost = lostWrites(records.map(record => (record?.['n'] ?? 0) as number), acked)
    expect(
      lost.length === 0,
      `each record has its last of ${acked} writes that were a second old; ${lost.length} have ` +
        `not: ${lost[0]}`
    )
    // On a slow machine, the loop may have starved the load.
    await until(() => truth.judgedReads > 0, 'a read of a record that changes')
  }
}]

/**
 * @param kept for each record, the number of the write that it shows, or 0 for none. Write n went
 *   to record n % length
 */
export function lostWrites (kept: readonly number[], acked: number): string[] {
  return kept.flatMap((n, record) => {
    const due = acked - (acked + kept.length - record) % kept.length
    const isRight = n >= due && (n === 0 || n % kept.length === record)
    return isRight ? [] : `loop${record} shows write ${n} instead of ${due}`
  })
}
