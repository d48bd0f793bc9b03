/** Who hears that a connection was lost or found. */
import test from 'ava'
import { ConnectionListeners } from '../../../replication/transport/transport.js'

test('a listener that another one has closed hears nothing more', t => {
  const heard: string[] = []
  const listeners = new ConnectionListeners(error => t.fail(String(error)))
  listeners.add(() => {
    heard.push('first')
    second.close()
  })
  const second = listeners.add(() => heard.push('second'))
  listeners.emit(false)
  listeners.emit(true)
  t.deepEqual(heard, ['first', 'first'])
})
