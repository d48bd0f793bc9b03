/**
 * A destroyed stream cannot tell when the writes of later steps in its pipeline end. They have
 * surely ended once the process has nothing left to do.
 */

const waiting = new Set<() => void>()

function endAll (): void {
  for (const end of waiting) end()
}

/** Resolves before the process exits, or after `mostMs`. It does not keep the process alive. */
export function strayWritesEnded (mostMs: number): Promise<void> {
  return new Promise(resolve => {
    const end = (): void => {
      clearTimeout(timer)
      waiting.delete(end)
      if (waiting.size === 0) process.off('beforeExit', endAll)
      resolve()
    }
    const timer = setTimeout(end, mostMs).unref()
    if (waiting.size === 0) process.on('beforeExit', endAll)
    waiting.add(end)
  })
}
