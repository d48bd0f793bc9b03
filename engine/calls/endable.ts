/**
 * Iterations whose `return()` ends a `next()` that waits. A generator by itself puts `return()` in
 * line behind it, and a consumer of a quiet cache would never end (SPEC K9).
 */

type Iteration<T> = AsyncGenerator<T, void, undefined>

/** @param open makes the iteration, which has to end soon after `returned` is aborted */
export function endable<T> (open: (returned: AbortSignal) => Iteration<T>): Iteration<T> {
  const returned = new AbortController()
  const iteration = open(returned.signal)
  const end = iteration.return.bind(iteration)
  const value: typeof end = result => {
    returned.abort()
    return end(result)
  }
  // An assignment would throw where the prototypes are frozen.
  return Object.defineProperty(iteration, 'return', { value, writable: true, configurable: true })
}
