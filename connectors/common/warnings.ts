import type { EventEmitter } from 'node:events'
import { warn as warnProcess } from '../../node/observe/warnings.js'

/** Emits the event 'warning', or a process warning if the stream has no listener for it. */
export function warnOnStream (stream: EventEmitter, message: string): void {
  if (!stream.emit('warning', message)) warnProcess(message)
}
