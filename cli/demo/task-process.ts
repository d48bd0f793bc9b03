/**
 * A child process that runs tasks for its parent, one at a time, and can be killed without warning.
 */
import { SuiteProcess, endWithSuite } from '../../verification/chaos/suite-process.js'
import { messageOf } from '../../engine/base/thrown.js'

type TaskTable = Readonly<Record<string, (...args: never[]) => unknown>>
type TaskReply = { readonly result?: unknown, readonly failure?: string }

/** Call this in the child process. */
export function serveTasks (tasks: TaskTable): void {
  endWithSuite()
  process.on('message', ([name, ...args]: [string, ...never[]]) => {
    void Promise.resolve().then(() => tasks[name]?.(...args)).then(
      result => process.send?.({ result }),
      (error: unknown) => process.send?.({ failure: messageOf(error) })
    )
  })
  process.send?.({})
}

export class TaskProcess<Tasks extends TaskTable> extends SuiteProcess<TaskReply> {
  readonly #listens = this.next().catch(() => {}) // `ask` reports an early exit

  /** @throws Error if the task fails, or the process ends */
  async ask<Name extends keyof Tasks & string> (
    name: Name,
    ...args: Parameters<Tasks[Name]>
  ): Promise<Awaited<ReturnType<Tasks[Name]>>> {
    await this.#listens
    this.tell([name, ...args])
    const { result, failure } = await this.next()
    if (failure !== undefined) throw new Error(`${name}: ${failure}`)
    return result as Awaited<ReturnType<Tasks[Name]>>
  }
}

/** The URL of a program in the same folder as a module, with the same extension (.js or .ts). */
export function programBeside (moduleUrl: string, name: string): URL {
  return new URL(moduleUrl.replace(/[^/]+(\.[jt]s)$/, `${name}$1`))
}
