/**
 * A child process of the suite, such as a writer, a consumer or an embedded node. It gets its
 * configuration as JSON, and communicates by messages. No wait for a message outlasts the process.
 */
import { fork, type ChildProcess, type Serializable } from 'node:child_process'
import { fileURLToPath } from 'node:url'

export interface ProcessEnd {
  /** The exit status, or the signal. */
  readonly how: number | NodeJS.Signals | null
  /** Whether `kill` has ended it. */
  readonly wasKilled: boolean
}

export class SuiteProcess<Message = unknown> {
  /** Resolves after the last message, and never rejects. */
  readonly ended: Promise<ProcessEnd>
  readonly #name: string
  readonly #child: ChildProcess

  constructor (file: URL, config: { readonly name: string }, v8Flags: readonly string[] = []) {
    this.#name = config.name
    const child = this.#child = fork(fileURLToPath(file), [JSON.stringify(config)], {
      execArgv: [...process.execArgv, ...v8Flags]
    })
    child.on('error', () => {}) // the process is gone, which `ended` reports
    this.ended = new Promise(resolve => {
      child.once('close', (status, signal) => {
        resolve({ how: status ?? signal, wasKilled: child.killed && signal === 'SIGKILL' })
      })
    })
  }

  /** Does nothing if the process has ended. */
  tell (message: Serializable): void {
    if (this.#child.connected) this.#child.send(message)
  }

  /** @returns a function that removes the listener */
  onMessage (listener: (message: Message) => void): () => void {
    const listen = (message: unknown): void => listener(message as Message)
    this.#child.on('message', listen)
    return () => this.#child.off('message', listen)
  }

  /**
   * @param isWanted default: any message
   * @throws Error if the process ends before it sends such a message
   */
  next (isWanted: (message: Message) => boolean = () => true): Promise<Message> {
    return new Promise((resolve, reject) => {
      const stop = this.onMessage(message => {
        if (!isWanted(message)) return
        stop()
        resolve(message)
      })
      void this.ended.then(({ how }) => reject(new Error(`${this.#name} ended with ${how}`)))
    })
  }

  /** Ends the process without warning, and waits for its end. */
  async kill (): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.ended
  }
}

/**
 * The child's side: it exits together with its parent. This also covers a parent that exited while
 * the child was still loading, in which case the child gets no event.
 */
export function endWithSuite (): void {
  const end = (): never => process.exit(1)
  process.once('disconnect', end)
  process.on('error', end) // a message to the parent could not be sent
  if (!process.connected) end()
}
