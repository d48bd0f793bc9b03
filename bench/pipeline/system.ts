/** The calls of each system. Encoding and decoding are part of every call. */
import type { Fields, WriteConcern } from '../../index.js'
import type { Put } from './events.js'

export type SystemName = 'millpond' | 'jetstream' | 'redis-stream' | 'redis-keys' | 'nats'

/** The place of one round. It begins empty. */
export interface Place {
  readonly system: SystemName
  readonly name: string
  readonly natsUrl: string
  readonly redisPort: number
  /** Of Millpond: so many nodes, each with a replica of all. */
  readonly replicas: number
}

export interface Writing {
  /** JetStream publishes 'buffered' puts without acknowledgements, and awaits each other one. */
  readonly ack?: WriteConcern
  /** Of Millpond. Default: put. */
  readonly by?: 'putMany' | 'sink'
}

/** A system has the calls in which it is compared. */
export interface System {
  /** Resolves when the server has all. */
  write?(puts: readonly Put[], how: Writing): Promise<void>
  /** Hands over all records, those of before included. Resolves once it has begun. */
  follow?(take: (fields: Fields) => void, ratePerSecond?: number): Promise<void>
  get?(key: string): Promise<unknown>
  getMany?(keys: string[]): Promise<unknown[]>
  /** How many writes have reached this process as an owner. */
  entries?(): number
  close(): Promise<void>
}

export const BATCH = 1000
export const BATCHES_IN_FLIGHT = 8

/** Calls `send` for each item, with so many calls in flight. */
export async function inFlight<T> (
  most: number,
  items: readonly T[],
  send: (item: T) => Promise<unknown>
): Promise<void> {
  let next = 0
  await Promise.all(Array.from({ length: Math.min(most, items.length) }, async () => {
    while (next < items.length) await send(items[next++] as T)
  }))
}
