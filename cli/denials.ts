/**
 * Holds back permission errors until the node has started. NATS denies each subject separately, so
 * a node with the login of another role would log a warning for each, and hide the one line that
 * says why its start failed.
 */
import { PermissionError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import type { MillpondEvent, OnMillpondEvent } from '../node/events.js'

export class StartupDenials {
  /** Keyed by message; undefined once the node has started. */
  #held: Map<string, MillpondEvent> | undefined = new Map()

  constructor (private readonly onEvent: OnMillpondEvent, private readonly limits: Limits) {}

  hear (event: MillpondEvent): void {
    const error = event.type === 'connection-problem' ? event.error : undefined
    const held = this.#held
    if (!(error instanceof PermissionError) || !held || held.size >= this.limits.maxStatusItems) {
      return this.onEvent(event)
    }
    held.set(error.message, event)
  }

  /** Passes on the denials that have not kept the node from starting. */
  started (): void {
    const held = this.#held?.values() ?? []
    this.#held = undefined
    for (const event of held) this.onEvent(event)
  }
}
