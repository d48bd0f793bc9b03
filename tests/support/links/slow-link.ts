/** A connection whose messages come over a narrow link, one behind the other, as on a socket. */
import { pause } from '../../../engine/async/timers.js'
import type { Ports } from '../../../engine/ports.js'
import type { Transport } from '../../../replication/transport/transport.js'

export interface SlowLink {
  bytesPerSecond: number
  /** All that has come over it. */
  bytes: number
  /** The longest that a heartbeat has waited on it. */
  longestHeartbeatMs: number
}

export function slowLink (bytesPerSecond: number): SlowLink {
  return { bytesPerSecond, bytes: 0, longestHeartbeatMs: 0 }
}

export function narrow (transport: Transport, link: SlowLink, { clock, timers }: Ports): void {
  const [subscribe, flush] = [transport.subscribe.bind(transport), transport.flush.bind(transport)]
  let last: Promise<unknown> = Promise.resolve()
  let freeAtMs = 0
  transport.subscribe = (pattern, onMessage) => {
    let isOpen = true
    const subscription = subscribe(pattern, message => {
      const nowMs = clock.monotonicMs()
      freeAtMs = Math.max(nowMs, freeAtMs) + message.bytes.length * 1000 / link.bytesPerSecond
      link.bytes += message.bytes.length
      if (pattern.includes('.hb.')) {
        link.longestHeartbeatMs = Math.max(link.longestHeartbeatMs, freeAtMs - nowMs)
      }
      last = Promise.all([last, pause(timers, freeAtMs - nowMs)]).then(() =>
        isOpen && onMessage(message)
      )
    })
    return {
      close: () => {
        isOpen = false
        subscription.close()
      }
    }
  }
  // The answer of the server comes behind all that is on the link.
  transport.flush = async () => {
    await flush()
    await last
  }
}
