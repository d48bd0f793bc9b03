/** A process of the growth benchmark (growth.ts): measures one curve at one size, and prints it. */
import { exitTraced } from '../turns/collector-trace.js'
import { CURVES } from './growth.js'
import { notedTurns } from './pauses.js'

const [name, size, scale] = process.argv.slice(2)
const curve = CURVES.find(each => each.name === name)
if (curve === undefined) throw new TypeError(`there is no curve ${name}`)
const costs = await curve.measure(Number(size), Number(scale))
process.stdout.write(JSON.stringify({ costs, turns: notedTurns }), exitTraced)
