/**
 * Changes the weight, zone or host of a running node, or drains it (SPEC R44, R45). Each heartbeat
 * carries these settings, and all nodes compute placement from them. So a change takes only one
 * more heartbeat, and placement groups then move as after a join.
 *
 * The change is saved in the store of each cache, together with the configuration that it
 * overrides. After a restart it still applies to each setting whose configured value is unchanged,
 * so the operator's last action wins.
 */
import * as v from '../../engine/checks/schema.js'
import { UnavailableError } from '../../engine/errors.js'
import { NodePlace } from '../../pubsub/requests/status-protocol.js'
import type { View } from '../../replication/contexts.js'
import type { Replicator } from '../../replication/replicator.js'
import type { Store } from '../../storage/store.js'
import { checkPlaceChange } from '../config.js'
import type { NodeContext } from '../node-context.js'
import type { NodeSelf } from './node-self.js'

const SETTING = 'place'

/**
 * The revision identifies the store with the latest change, in case a cache was not run for a
 * while.
 */
const StoredPlace = v.object({ revision: v.count, configured: NodePlace, place: NodePlace })
type StoredPlace = v.InferOutput<typeof StoredPlace>

export interface PlaceChangesParts {
  /** Starts with the configured placement settings. */
  readonly self: NodeSelf
  readonly membership: Pick<View, 'selfChanged'>
  readonly replicators: ReadonlyMap<string, Pick<Replicator, 'placeGroups'>>
  readonly stores: readonly Store[]
}

export class PlaceChanges {
  readonly #context: NodeContext
  readonly #parts: PlaceChangesParts
  readonly #configured: NodePlace
  #revision = 0
  readonly #unsaved = new Set<Store>()

  constructor (context: NodeContext, parts: PlaceChangesParts) {
    this.#context = context
    this.#parts = parts
    this.#configured = parts.self.place
  }

  /** Applies the stored change. Call it before the first heartbeat. @throws StoreError */
  load (): void {
    const { self, stores } = this.#parts
    const [last] = stores.flatMap(storedPlace).sort((a, b) => b.revision - a.revision)
    if (last === undefined) return
    const current = <Name extends 'weight' | 'zone' | 'host'>(name: Name): NodePlace[Name] =>
      (this.#configured[name] === last.configured[name] ? last.place : this.#configured)[name]
    self.change({
      weight: current('weight'),
      zone: current('zone') ?? null,
      host: current('host') ?? null,
      isDrained: last.place.isDrained
    })
    this.#revision = last.revision
    this.#changed()
  }

  /** @throws ConfigError; UnavailableError if the node is leaving. Nothing has changed then */
  change (given: unknown): NodePlace {
    const { self, membership, replicators } = this.#parts
    const change = checkPlaceChange(given, this.#context.limits)
    if (Object.keys(change).length === 0) return self.place
    if (self.weight === 0) throw new UnavailableError(`${self.name} is shutting down`)
    self.change(change)
    this.#changed()
    this.save()
    membership.selfChanged()
    for (const replicator of replicators.values()) replicator.placeGroups()
    return self.place
  }

  /** Writes the placement settings to the stores that lack the latest change. */
  save (): void {
    for (const store of this.#unsaved) {
      const { place } = this.#parts.self
      const stored: StoredPlace = { revision: this.#revision, configured: this.#configured, place }
      try {
        store.setMeta(SETTING, JSON.stringify(stored))
        this.#unsaved.delete(store)
      } catch {
        // A full disk is a reason to drain a node, so it must not block the change. The next commit
        // reports the failure, and the first successful commit calls `save` again.
      }
    }
  }

  #changed (): void {
    this.#revision++
    for (const store of this.#parts.stores) this.#unsaved.add(store)
    this.#context.onEvent({ type: 'place-changed', ...this.#parts.self.place })
  }
}

function storedPlace (store: Store): StoredPlace[] {
  const text = store.getMeta(SETTING)
  try {
    return text === undefined ? [] : [v.parse(StoredPlace, JSON.parse(text))]
  } catch {
    return [] // a damaged setting loses no data, and must not prevent a start
  }
}
