/**
 * millpond/sim: test your own programs under simulated faults.
 * examples/simulated.ts shows how.
 */

export { simulate, SimulationError, type SimulatedProcess,
  type SimulationOptions } from './simulate.js'
