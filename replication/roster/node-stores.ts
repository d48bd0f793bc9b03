/** The identity of a store. A store keeps its id for as long as it exists. */

export interface StoreIdentity {
  readonly id: string
  /** Whether it outlives its process. */
  readonly durable: boolean
}

/** The store of this node. */
export interface OwnStore extends StoreIdentity {
  /**
   * When this incarnation opened the store, by its wall clock, or just after the previous opening
   * if that is later. So a clock that was set back cannot make this incarnation appear to be an
   * earlier one.
   */
  readonly openedMs: number
}

/** A store, and the name of the node that has it. */
export interface NodeStore extends StoreIdentity {
  readonly node: string
}
