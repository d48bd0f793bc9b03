/**
 * The side of a node process that talks to its supervisor (cli/commands/supervisor.ts), and the
 * messages between the two.
 */

/** Set by the supervisor, to the number of the process and the number of processes: `2/4`. */
export const PROCESS_VARIABLE = 'MILLPOND_SUPERVISED_PROCESS'

/** How often a process reports its readiness, if it has a port on which that can be asked. */
const HEALTH_REPORT_MS = 500

/** What the line `ready` says. */
export type ReadyFacts = Readonly<Record<string, string>> & { readonly node: string }

export type Report =
  | { readonly type: 'joined', readonly node: string }
  | { readonly type: 'ready', readonly facts: ReadyFacts }
  | { readonly type: 'health', readonly waitsFor: string | undefined }

export type Instruction =
  | { readonly type: 'stop' }
  /** For the first process only: why another one is not ready. */
  | { readonly type: 'others', readonly waitsFor: string | undefined }

export function printReady (facts: ReadyFacts, isJson = false): void {
  process.stdout.on('error', () => {}) // the reader of that line may be gone
  const words = Object.entries(facts).map(fact => fact.join('=')).join(' ')
  process.stdout.write(`${isJson ? JSON.stringify(facts) : `ready ${words}`}\n`)
}

export class SupervisorLink {
  readonly #stop = new AbortController()
  #othersWaitFor: string | undefined
  #ownWaitsFor: (() => string | undefined) | undefined

  /** @returns undefined unless a supervisor has started this process */
  static open (): SupervisorLink | undefined {
    const [, number, processes] = /^(\d+)\/(\d+)$/.exec(process.env[PROCESS_VARIABLE] ?? '') ?? []
    if (number === undefined || process.send === undefined) return undefined
    return new SupervisorLink(Number(number), Number(processes))
  }

  private constructor (readonly number: number, readonly processes: number) {
    if (number === 1) this.#othersWaitFor = 'the other processes are starting'
    process.on('message', (instruction: Instruction) => {
      if (instruction.type === 'stop') this.#stop.abort()
      else this.#othersWaitFor = instruction.waitsFor
    })
    // Killing the supervisor has the effect of killing a single node. A process that took time to
    // hand over its data would keep its name, store and port from the one that replaces it.
    const die = (): void => void process.kill(process.pid, 'SIGKILL')
    if (process.connected) process.on('disconnect', die)
    else die()
  }

  /** Aborted when the supervisor stops this process. */
  get signal (): AbortSignal {
    return this.#stop.signal
  }

  /** Why another process is not ready. Only the first process knows, and answers for all. */
  get othersWaitFor (): string | undefined {
    return this.#othersWaitFor
  }

  /** @param waitsFor returns why this process is not ready, regardless of the others */
  reportHealth (waitsFor: () => string | undefined): void {
    this.#ownWaitsFor = waitsFor
    setInterval(() => this.#sendHealth(), HEALTH_REPORT_MS).unref()
  }

  joined (node: string): void {
    this.#send({ type: 'joined', node })
  }

  ready (facts: ReadyFacts): void {
    this.#sendHealth() // so that /readyz does not lag behind the line `ready`
    this.#send({ type: 'ready', facts })
  }

  #sendHealth (): void {
    if (this.#ownWaitsFor === undefined) return
    this.#send({ type: 'health', waitsFor: this.#ownWaitsFor() })
  }

  #send (report: Report): void {
    process.send?.(report, () => {}) // a failure is followed by 'disconnect'
  }
}
