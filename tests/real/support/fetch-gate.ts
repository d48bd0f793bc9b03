/**
 * Is loaded into a node that joins, and holds its fetch after the first chunk. It says `held` on
 * standard output, and goes on when standard input gives it a line. So a fault meets the fetch in
 * its middle, however fast or slow the machine is.
 */
import { once } from 'node:events'
import { Exchange } from '../../../replication/repair/exchange.js'
import { patch } from '../../../verification/sim/patch.js'

const opened = once(process.stdin, 'data')
process.stdin.once('end', () => process.exit(1)) // the test is gone
let hasFetched = false

patch(
  Exchange.prototype,
  'exchange',
  original =>
    async function (this: Exchange, ...args) {
      if (hasFetched) {
        process.stdout.write('held\n')
        await opened
      }
      const answers = await original.apply(this, args)
      hasFetched = true
      return answers
    }
)
