/**
 * Async iterators whose `return()` interrupts a pending `next()`. A plain generator queues
 * `return()` behind it, so a consumer of an idle cache would never stop (SPEC K9).
 */

type Iteration<T> = AsyncGenerator<T, void, undefined>

/** @param open creates the iterator, which must finish soon after `returned` is aborted */
export function interruptible<T> (open: (returned: AbortSignal) => Iteration<T>): Iteration<T> {
  const returned = new AbortController()
  const iteration = open(returned.signal)
  const end = iteration.return.bind(iteration)
  const value: typeof end = result => {
    returned.abort()
    return end(result)
  }
  // An assignment would throw if the prototypes are frozen.
  return Object.defineProperty(iteration, 'return', { value, writable: true, configurable: true })
}
