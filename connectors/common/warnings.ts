/** What a connector has to say although it goes on. */
import type { EventEmitter } from 'node:events'
import { warn as warnProcess } from '../../node/observe/warnings.js'

/** Emits 'warning' with the message. Without a listener it is a warning of the process. */
export function warn (stream: EventEmitter, message: string): void {
  if (!stream.emit('warning', message)) warnProcess(message)
}
