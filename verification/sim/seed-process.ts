/** A process of the pool (seed-pool.ts): runs the seeds that it is given, one at a time. */
import { runTask, type SeedTask } from './seed-pool.js'

// Faults create thousands of errors, so stacks are not captured. A failing seed is rerun in the
// parent process, with stacks.
Error.stackTraceLimit = 0

process.on('message', (task: SeedTask) => {
  // A failure of the simulator itself ends the process, and the pool then reports the seed.
  void runTask(task).then(outcome => process.send?.(outcome))
})
process.on('disconnect', () => process.exit(0))
