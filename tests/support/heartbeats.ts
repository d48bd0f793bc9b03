/** Heartbeats of made-up nodes. A test names only the fields that matter to it. */
import { HeartbeatWriter, encodeHeartbeat, type CacheState,
  type Heartbeat } from '../../replication/membership/heartbeat.js'

export function cacheStateWith (given: Partial<CacheState> = {}): CacheState {
  return {
    shards: 1,
    groups: 1,
    replicas: 1,
    store: { id: 'store', durable: false, openedMs: 0 },
    isStored: false,
    keepsFetched: true,
    held: [],
    ...given
  }
}

export function heartbeatWith (given: Partial<Heartbeat> = {}): Heartbeat {
  return {
    incarnation: 9,
    beganMs: 0,
    count: 1,
    leaving: false,
    hears: Buffer.alloc(0),
    weight: 1,
    timing: { heartbeatMs: 500, failureTimeoutMs: 3000 },
    caches: {},
    ...given
  }
}

/** A whole heartbeat as a messenger sends it. */
export function encodeWhole (heartbeat: Heartbeat): unknown[] {
  return encodeHeartbeat(new HeartbeatWriter().write(heartbeat, true, 0, 1))
}
