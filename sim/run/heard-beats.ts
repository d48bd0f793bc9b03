/**
 * Each member in a membership view matches the state of its node at the time of that heartbeat
 * (SPEC R35), even if earlier heartbeats were lost, late or duplicated. The expected state is taken
 * from the replicators as the heartbeat is sent, so the check does not depend on the compact
 * encoding.
 */
import type { Inside } from '../../node/inside.js'
import { decodeHeartbeat } from '../../replication/membership/beats/compact-beat.js'
import { cachesOf, type Member } from '../../replication/membership/heartbeat.js'
import { patch } from '../patch.js'
import type { Environment } from '../world/surroundings.js'

/** The number of heartbeats remembered for each incarnation. An older one is not checked. */
const KEPT_HEARTBEATS = 256

/** For each world: what a node held, by incarnation and heartbeat count. */
const SENT_HOLDINGS = new WeakMap<Environment, Map<string, string>>()

/** Records the heartbeats that a process sends, and checks those that it receives. */
export function watchHeartbeats (world: Environment, machine: string, inside: Inside): void {
  const sent = SENT_HOLDINGS.get(world) ?? new Map<string, string>()
  SENT_HOLDINGS.set(world, sent)
  patch(inside.messenger, 'send', send => (subject, kind, value) => {
    const heartbeat = kind === 'heartbeat' ? decodeHeartbeat(value, world.limits) : undefined
    if (heartbeat !== undefined) {
      const { incarnation, count, since } = heartbeat
      if (since > 0) world.coverage.hit('partial-heartbeat')
      const caches = Object.fromEntries(
        [...inside.replicas].map(([cache, { replicator }]) => [cache, replicator.describe()])
      )
      sent.set(`${incarnation} ${count}`, holdingsOf({ caches: cachesOf(caches) }))
      sent.delete(`${incarnation} ${count - KEPT_HEARTBEATS}`)
    }
    if (kind === 'hello' && Object.hasOwn(value as object, 'of')) world.coverage.hit('base-missing')
    return send.call(inside.messenger, subject, kind, value)
  })
  inside.membership.onHeartbeat(member => {
    const truth = sent.get(`${member.incarnation} ${member.count}`)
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
