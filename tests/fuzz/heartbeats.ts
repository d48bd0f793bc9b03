/**
 * Compact heartbeats, whole and partial, and the bytes of their placement groups. A reader that has
 * the base must refuse a spoiled one, or hand out a heartbeat that the schema takes as it is.
 */
import { isDeepStrictEqual } from 'node:util'
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/base/cbor.js'
import * as v from '../../engine/checks/schema.js'
import { limits } from '../../engine/limits.js'
import { HeartbeatReader, HeartbeatWriter, encodeHeartbeat, decodeHeld, encodeHeld, heartbeatSchema,
  memberOf, type CacheState, type Heartbeat } from '../../replication/membership/heartbeat.js'
import { PHASES } from '../../replication/membership/phases.js'
import { SimRandom } from '../../verification/sim/random.js'
import { cacheStateWith, encodeWhole } from '../support/heartbeats.js'
import { demand } from './round.js'

const schema = heartbeatSchema(limits)

function drawHeld (random: SimRandom): CacheState['held'] {
  const root = (): string => random.pick(['', '0123456789abcdef', 'fedcba9876543210'])
  return [0, 5, 300].map(
    group => [group, random.pick([0, 1, 2 ** 40]), root(), root(), random.pick(PHASES)]
  )
}

const drawHeartbeat = (random: SimRandom, count: number): Heartbeat => ({
  incarnation: 7,
  count,
  beganMs: 900,
  leaving: false,
  hears: new Uint8Array([0, random.int(0, 1)]),
  weight: random.int(0, 1),
  timing: { heartbeatMs: 500, failureTimeoutMs: 3000 },
  wallMs: 1000,
  caches: {
    c: cacheStateWith({
      shards: 512,
      groups: 512,
      replicas: 2,
      isStored: random.chance(0.5),
      held: drawHeld(random)
    })
  }
})
const BASE = drawHeartbeat(new SimRandom(1), 1)

function takeHeartbeat (value: unknown): string {
  const reader = new HeartbeatReader(limits)
  reader.read('a', encodeWhole(BASE), 0)
  const reading = reader.read('a', value, 0)
  if (reading.is !== 'read') return 'refused'
  const again = v.safeParse(schema, reading.heartbeat)
  demand(
    again.success &&
      isDeepStrictEqual(memberOf('a', again.output, 0), memberOf('a', reading.heartbeat, 0)),
    'the schema of a heartbeat does not take what was read'
  )
  return 'understood'
}

export const heartbeatDecoders = [
  {
    name: 'a compact heartbeat',
    sample (random: SimRandom): Uint8Array {
      const writer = new HeartbeatWriter()
      writer.write(BASE, true, 0, 1)
      const heartbeat = writer.write(drawHeartbeat(random, 2), random.chance(0.3), 1, 1)
      return Uint8Array.from(encodeCbor(encodeHeartbeat(heartbeat)))
    },
    take (bytes: Uint8Array): string {
      let value: unknown
      try {
        if (!isPlainCbor(bytes, limits.maxValueDepth)) return 'refused'
        value = decodeCbor(bytes)
      } catch {
        return 'refused' // by the messenger
      }
      return takeHeartbeat(value)
    }
  },
  {
    name: 'the placement groups of a heartbeat',
    sample: (random: SimRandom): Uint8Array => encodeHeld(drawHeld(random)),
    take (bytes: Uint8Array, random: SimRandom): string {
      const outcome = takeHeartbeat([7, 2, 1, random.pick([null, 5]), null, [], [['c', [], bytes]]])
      if (outcome === 'refused') return outcome
      const groups = decodeHeld(bytes, limits.maxGroups)
      demand(
        isDeepStrictEqual(decodeHeld(encodeHeld(groups), limits.maxGroups), groups),
        'it reads differently once written again'
      )
      return outcome
    }
  }
]
