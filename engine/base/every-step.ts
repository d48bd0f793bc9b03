/**
 * Running every step even if one fails, as a shutdown must. If the goodbye cannot be sent, the data
 * must still reach the store, and the store must still be unlocked.
 */

/** @throws the first error, after all steps have run */
export function runAllSteps (steps: Iterable<() => void>): void {
  const thrown: unknown[] = []
  for (const step of steps) {
    try {
      step()
    } catch (error) {
      thrown.push(error)
    }
  }
  if (thrown.length > 0) throw thrown[0]
}

/** Like runAllSteps, but awaits each step before it starts the next. */
export async function runAllStepsInOrder (
  steps: Iterable<() => Promise<unknown> | void>
): Promise<void> {
  const thrown: unknown[] = []
  for (const step of steps) {
    try {
      await step()
    } catch (error) {
      thrown.push(error)
    }
  }
  if (thrown.length > 0) throw thrown[0]
}

/** Like runAllSteps, but runs the steps concurrently. */
export async function runAllStepsConcurrently (steps: Iterable<() => Promise<unknown>>): Promise<void> {
  const outcomes = await Promise.allSettled([...steps].map(async step => await step()))
  runAllSteps(outcomes.map(outcome => () => {
    if (outcome.status === 'rejected') throw outcome.reason
  }))
}
