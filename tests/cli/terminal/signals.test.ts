/** npm, `timeout` and a terminal may each pass on one signal, so a command gets copies of it. */
import test from 'ava'
import { onInterrupt } from '../../../cli/terminal.js'

test('a copy of a signal is still heard when the command has wound up', t => {
  const before = process.listeners('SIGINT')
  const added = () => process.listeners('SIGINT').filter(it => !before.includes(it))
  onInterrupt().end()
  t.is(added().length, 0)
  const interrupt = onInterrupt()
  added()[0]?.('SIGINT')
  interrupt.end()
  t.true(interrupt.signal.aborted)
  t.is(added().length, 1, 'without a listener the copy ends the process before its last line')
})
