/** Listens to the heartbeats of a cluster without a hello, so that no node knows of it. */
import type { ExecutionContext } from 'ava'
import { limits } from '../../engine/limits.js'
import { systemPorts } from '../../node/system-ports.js'
import { COMPACT_KIND } from '../../replication/membership/beats/beat-wire.js'
import { decodeBeat } from '../../replication/membership/beats/compact-beat.js'
import { Messenger } from '../../replication/messages/messenger.js'
import { subjectsOf, tokenFromEnd } from '../../replication/messages/subjects.js'
import { connectNats } from '../../replication/transport/nats/nats-transport.js'
import { waitFor } from '../../testing/wait-for.js'

type BeatForm = 'plain' | 'whole' | 'partial'

/** Far above the 8 s after which the heartbeats of a new cluster are partial. */
const PATIENCE_MS = 60_000

export class HeardForms {
  readonly #forms = new Map<string, BeatForm[]>()

  static async open (t: ExecutionContext, servers: string, cluster: string): Promise<HeardForms> {
    const transport = await connectNats({ servers, name: 'ear', limits, ...systemPorts })
    t.teardown(() => transport.close())
    const heard = new HeardForms()
    const messenger = new Messenger({ transport, ports: systemPorts, limits, onEvent: () => {} })
    messenger.on(subjectsOf(cluster).heartbeats, ['heartbeat', COMPACT_KIND], (value, subject) => {
      const since = decodeBeat(value, limits)?.since
      heard.#forms.get(tokenFromEnd(subject, 0))
        ?.push(since === undefined ? 'plain' : since === 0 ? 'whole' : 'partial')
    })
    return heard
  }

  /** Waits until each of these nodes has sent so many heartbeats of one form in a row, from now. */
  async inARow (form: BeatForm, nodes: readonly string[], beats: number): Promise<void> {
    this.#forms.clear()
    for (const node of nodes) this.#forms.set(node, [])
    await waitFor(
      () =>
        [...this.#forms.values()].every(forms =>
          forms.length >= beats && forms.slice(-beats).every(it => it === form)
        ),
      `${beats} ${form} heartbeats in a row`,
      PATIENCE_MS
    )
  }
}
