/**
 * A member in a view is its node as that described itself under the count of the heartbeat (SPEC
 * R35), whichever heartbeats before it were lost, late or doubled. The description is taken from
 * the replicators as the heartbeat leaves, so no part of the compact form vouches for another.
 */
import type { Inside } from '../../node/inside.js'
import { decodeBeat } from '../../replication/membership/beats/compact-beat.js'
import { cachesOf, type Member } from '../../replication/membership/heartbeat.js'
import { patch } from '../patch.js'
import type { Surroundings } from '../world/surroundings.js'

/** Of each process life. An older heartbeat that is still heard is not judged. */
const KEPT_BEATS = 256

/** Of each world: by process life and count, what the node held. */
const SAID = new WeakMap<Surroundings, Map<string, string>>()

/** Notes the heartbeats that a process sends, and judges those that it hears. */
export function watchBeats (world: Surroundings, machine: string, inside: Inside): void {
  const said = SAID.get(world) ?? new Map<string, string>()
  SAID.set(world, said)
  patch(inside.messenger, 'send', send => (subject, kind, value) => {
    const beat = kind === 'heartbeat' ? decodeBeat(value, world.limits) : undefined
    if (beat !== undefined) {
      const { incarnation, count, since } = beat
      if (since > 0) world.coverage.hit('partial-heartbeat')
      const caches = Object.fromEntries(
        [...inside.replicas].map(([cache, { replicator }]) => [cache, replicator.describe()])
      )
      said.set(`${incarnation} ${count}`, holdingsOf({ caches: cachesOf(caches) }))
      said.delete(`${incarnation} ${count - KEPT_BEATS}`)
    }
    if (kind === 'hello' && Object.hasOwn(value as object, 'of')) world.coverage.hit('base-missing')
    return send.call(inside.messenger, subject, kind, value)
  })
  inside.membership.onBeat(member => {
    const truth = said.get(`${member.incarnation} ${member.count}`)
    if (truth === undefined || truth === holdingsOf(member)) return
    world.fail(
      'a heartbeat is heard as its node described itself',
      `${machine} has heartbeat ${member.count} of ${member.id} as ${holdingsOf(member)}, ` +
        `and that said ${truth}`
    )
  })
}

function holdingsOf ({ caches }: Pick<Member, 'caches'>): string {
  let text = ''
  for (const [cache, { isStored, keepsFetched, held }] of Object.entries(caches)) {
    text += `${cache} ${isStored} ${keepsFetched}: `
    for (const [group, { phase, sequence, root, cursorRoot }] of held) {
      text += `${group} ${phase} ${sequence} ${root} ${cursorRoot}; `
    }
  }
  return text
}
