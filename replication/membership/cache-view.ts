/**
 * The view of the cluster that one cache of a node gets. Closing it removes that cache's listeners,
 * which would otherwise keep a dropped cache in memory and let it react to later heartbeats.
 */
import type { BackListener, HeartbeatListener, LeftListener, View } from '../contexts.js'
import type { Membership } from './membership.js'

export class CacheView implements View {
  readonly members: View['members']
  readonly time: View['time']
  readonly #membership: Membership
  readonly #removals: Array<() => void> = []

  constructor (membership: Membership) {
    this.#membership = membership
    this.members = membership.members
    this.time = membership.time
  }

  get pace (): View['pace'] {
    return this.#membership.pace
  }

  get viewVersion (): number {
    return this.#membership.viewVersion
  }

  get deafMs (): number {
    return this.#membership.deafMs
  }

  get heardMs (): number {
    return this.#membership.heardMs
  }

  selfChanged (): void {
    this.#membership.selfChanged()
  }

  heartbeatNow (): void {
    this.#membership.heartbeatNow()
  }

  isAwaited (id?: string): boolean {
    return this.#membership.isAwaited(id)
  }

  onHeartbeat (listener: HeartbeatListener): void {
    this.#removals.push(this.#membership.onHeartbeat(listener))
  }

  onLeft (listener: LeftListener): void {
    this.#removals.push(this.#membership.onLeft(listener))
  }

  onBack (listener: BackListener): void {
    this.#removals.push(this.#membership.onBack(listener))
  }

  close (): void {
    for (const remove of this.#removals.splice(0)) remove()
  }
}
