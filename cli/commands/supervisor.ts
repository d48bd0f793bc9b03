/**
 * `millpond node --processes`: runs several nodes as child processes, and behaves like one node
 * towards whatever has started it. Each child gets the same command line and environment, resolves
 * the settings again, and takes its part of them (cli/processes.ts).
 *
 * - No process is restarted. When one ends, the others are stopped, and the command exits.
 * - All are stopped at the same moment. Each then announces a weight of 0, so they hand their
 *   placement groups to other machines and not to each other.
 * - They are stopped by a message. Ctrl-C and systemd signal the children too, and a forwarded
 *   signal could count as the second one, which ends a node at once.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { constants } from 'node:os'
import { dirname } from 'node:path'
import { ConfigError } from '../../engine/errors.js'
import { CommandError, EXIT } from '../failure.js'
import { laterProcessesIn, nameOfProcess, storesOfProcess,
  type MachineSettings } from '../processes.js'
import { aborted, onInterrupt } from '../terminal.js'
import type { NodeFlags } from './settings.js'
import { printReady, PROCESS_VARIABLE, SupervisorLink, type Instruction, type ReadyFacts,
  type Report } from './supervised.js'

/** After this long without a report, a process counts as not ready. That is ten missed reports. */
const SILENT_MS = 5000

/** Runs `millpond node` as a single node, as a supervisor, or as a child of one. */
export async function runMachine (flags: NodeFlags): Promise<number> {
  const link = SupervisorLink.open()
  if (link === undefined) {
    await assertNoDataLeftBehind(flags)
    if (flags.processes > 1) return await supervise(flags)
  }
  const { runNode } = await import('./node.js')
  return await runNode(flags, link)
}

/** @throws ConfigError if the data directory has data of a process that would not run */
async function assertNoDataLeftBehind (
  { config: { dataDir }, processes }: MachineSettings
): Promise<void> {
  if (dataDir === undefined) return
  const surplus = laterProcessesIn(dataDir).filter(number => number > processes)
  if (surplus.length === 0) return
  const { settingIn } = await import('../../storage/stores/sqlite-file.js')
  const nodeOf = (store: string): string | undefined => {
    try {
      // A store without an id is left from a start that failed before the node joined.
      if (settingIn(store, 'store') === undefined) return undefined
      return settingIn(store, 'node') ?? '<node>'
    } catch {
      return '<node>' // the store is in use, or is a link
    }
  }
  const left = surplus.flatMap(number =>
    storesOfProcess(dataDir, number).flatMap(store => {
      const node = nodeOf(store)
      return node === undefined ? [] : [{ number, node, directory: dirname(store) }]
    }).slice(0, 1)
  )
  if (left.length === 0) return
  throw new ConfigError(
    `--processes ${processes} would leave data behind in ` +
      `${left.map(it => it.directory).join(', ')}. Start with --processes ` +
      `${left.at(-1)?.number}. To run fewer, then run ` +
      `${left.map(it => `millpond drain ${it.node}`).join(', ')}, stop the processes, and delete ` +
      (left.length === 1 ? 'that directory' : 'those directories')
  )
}

async function supervise (flags: NodeFlags): Promise<number> {
  const supervisor = new Supervisor(flags)
  const interrupt = onInterrupt()
  process.on('exit', () => supervisor.kill()) // a second signal ends this process at once
  void aborted(interrupt.signal).then(() => supervisor.stop())
  const failures = await supervisor.run().finally(() => interrupt.end())
  // Status 3 wins, because it says not to restart. Otherwise the first failure caused the others.
  const failure = failures.find(({ status }) => status === EXIT.replaced) ?? failures[0]
  if (failure !== undefined) throw failure
  return EXIT.ok
}

interface Child {
  readonly number: number
  /** Whether it had a store before this start. */
  readonly hasStore: boolean
  /** Undefined until it has joined, if no name is configured. */
  name: string | undefined
  process?: ChildProcess
  hasJoined?: boolean
  hasEnded?: boolean
  facts?: ReadyFacts
  health?: { readonly waitsFor: string | undefined, readonly atMs: number }
}

function labelOf ({ number, name }: Child): string {
  return name === undefined ? `process ${number}` : `process ${number} (${name})`
}

class Supervisor {
  readonly #children: readonly Child[]
  readonly #isJson: boolean
  /** In the order in which the processes ended. */
  readonly #failures: CommandError[] = []
  readonly #ended = Promise.withResolvers<CommandError[]>()
  #isStopping = false

  /** @throws ConfigError */
  constructor ({ config: { name, dataDir }, processes, json }: NodeFlags) {
    this.#isJson = json === true
    this.#children = Array.from({ length: processes }, (_, i) => ({
      number: i + 1,
      hasStore: dataDir !== undefined && storesOfProcess(dataDir, i + 1).length > 0,
      name: name === undefined ? undefined : nameOfProcess(name, i + 1)
    }))
  }

  /** Resolves when all processes have ended, with an error for each that has failed. */
  run (): Promise<CommandError[]> {
    this.#startDue()
    return this.#ended.promise
  }

  stop (): void {
    if (this.#isStopping) return
    this.#isStopping = true
    for (const child of this.#children) this.#send(child, { type: 'stop' })
  }

  kill (): void {
    for (const child of this.#children) child.process?.kill('SIGKILL')
  }

  /**
   * A process without a store starts only after those with one have joined. Otherwise the new
   * processes of several machines could satisfy `expectNodes` among themselves, and start an empty
   * cache while the old ones are still opening their stores.
   */
  #startDue (): void {
    const haveOldJoined = this.#children.every(it => !it.hasStore || it.hasJoined === true)
    for (const child of this.#children) {
      if (this.#isStopping || child.process !== undefined) continue
      if (child.hasStore || haveOldJoined) this.#start(child)
    }
  }

  #start (child: Child): void {
    const [, program = '', ...args] = process.argv
    const started = child.process = fork(program, args, {
      env: { ...process.env, [PROCESS_VARIABLE]: `${child.number}/${this.#children.length}` }
    })
    started.on('message', (report: Report) => this.#receive(child, report))
    started.on('error', error => {
      if (started.pid !== undefined) return // it is running, so 'exit' will follow
      this.#onEnd(child, EXIT.unusable, `could not be started (${error.message})`)
    })
    started.on('exit', (status, signal) => {
      if (signal === null) this.#onEnd(child, status ?? EXIT.no, `exited with status ${status}`)
      else this.#onEnd(child, 128 + constants.signals[signal], `was ended by ${signal}`)
    })
  }

  #receive (child: Child, report: Report): void {
    switch (report.type) {
      case 'joined':
        child.name = report.node
        child.hasJoined = true
        return this.#startDue()
      case 'ready':
        child.facts = report.facts
        return this.#printIfAllReady()
      case 'health':
        child.health = { waitsFor: report.waitsFor, atMs: performance.now() }
        // Sent only as a reply, so that no messages pile up for a process that has stalled.
        if (child.number === 1) this.#sendHealthOfOthers()
    }
  }

  #printIfAllReady (): void {
    const all = this.#children.flatMap(({ facts }) => facts ?? [])
    const [first] = all
    if (first === undefined || all.length < this.#children.length || this.#isStopping) return
    this.#sendHealthOfOthers()
    printReady({ ...first, nodes: all.map(({ node }) => node).join() }, this.#isJson)
  }

  #sendHealthOfOthers (): void {
    const [first, ...others] = this.#children
    const reasons = others.flatMap(child => {
      const { health } = child
      if (health === undefined) return `${labelOf(child)} is starting`
      if (performance.now() - health.atMs > SILENT_MS) return `${labelOf(child)} does not respond`
      return health.waitsFor === undefined ? [] : `${labelOf(child)}: ${health.waitsFor}`
    })
    this.#send(first, { type: 'others', waitsFor: reasons[0] })
  }

  #send (child: Child | undefined, instruction: Instruction): void {
    if (child?.process?.connected !== true) return
    child.process.send(instruction, () => {}) // a failure is followed by 'exit'
  }

  #onEnd (child: Child, status: number, how: string): void {
    child.hasEnded = true
    if (status !== EXIT.ok) {
      const consequence = this.#isStopping ? '' : ', so the other processes were stopped'
      this.#failures.push(new CommandError(status, `${labelOf(child)} ${how}${consequence}`))
    }
    this.stop()
    if (this.#children.every(it => it.process === undefined || it.hasEnded === true)) {
      this.#ended.resolve(this.#failures)
    }
  }
}
