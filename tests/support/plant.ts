/**
 * Plants a bug of the simulation (sim/mutants/) in the process that loads this module, as
 * `--import=<this file>?bug=<name>`.
 */
import { mutantNamed } from '../../verification/sim/mutants.js'

mutantNamed(new URL(import.meta.url).searchParams.get('bug') ?? '').plant()
