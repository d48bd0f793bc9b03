/** All kinds of faults. A storm draws from them, and each is also a scenario of its own. */
import { clockFaults } from './clocks.js'
import { diskFaults } from './disks.js'
import type { Fault } from './fault.js'
import { intruderFaults } from './intruders.js'
import { linkFaults } from './links.js'
import { memberFaults } from './members.js'
import { messageFaults } from './messages.js'
import { processFaults } from './processes.js'
import { serverFaults } from './servers.js'

export const FAULTS: readonly Fault[] = Object.freeze([...processFaults, ...memberFaults,
  ...diskFaults, ...serverFaults, ...linkFaults, ...clockFaults, ...messageFaults,
  ...intruderFaults])

export function faultOf (name: string): Fault | undefined {
  return FAULTS.find(fault => fault.name === name)
}
