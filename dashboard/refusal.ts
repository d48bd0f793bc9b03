/** A RefusedRequest becomes an HTTP error response, and never reaches the program. */
export class RefusedRequest extends Error {
  /** @param message says why, and what to do */
  constructor (readonly status: number, message: string) {
    super(message)
  }
}
