/** A broken invariant, which is what a simulation looks for. */
export class Violation extends Error {
  constructor (readonly invariant: string, readonly detail: string) {
    super(`${invariant}: ${detail}`)
    this.name = 'Violation'
  }
}

/** Formats an error with its stack, for reports. */
export function stackOf (error: unknown): string {
  return error instanceof Error ? error.stack ?? error.message : String(error)
}
