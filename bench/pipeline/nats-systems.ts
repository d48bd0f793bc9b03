/** JetStream KV on files with values in JSON, and a bare request between two Node processes. */
import { jetstream, StorageType } from '@nats-io/jetstream'
import { Kvm } from '@nats-io/kv'
import { connect } from '@nats-io/transport-node'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Fields } from '../../index.js'
import { BATCH, inFlight, type Place, type System } from './system.js'

const RECORD_BYTES = 200
/** The server drops nothing, and its queue is long. */
const STORED_WITHIN_MS = 60_000

/** A key of KV has no colon. */
const keyIn = (key: string): string => key.replace(':', '_')

/** @param isServer whether it makes the bucket, and removes it */
export async function jetStream ({ name, natsUrl }: Place, isServer: boolean): Promise<System> {
  const connection = await connect({ servers: natsUrl })
  const bucket = await new Kvm(jetstream(connection, { timeout: STORED_WITHIN_MS }))
    .create(name, { storage: StorageType.File, history: 1 })
  return {
    write: async (puts, { ack = 'buffered' }) => {
      if (ack !== 'buffered') {
        return await inFlight(
          BATCH,
          puts,
          ([key, fields]) => bucket.put(keyIn(key), JSON.stringify(fields))
        )
      }
      for (const some of piecesOf(puts, BATCH)) {
        for (const [key, fields] of some) {
          connection.publish(`$KV.${name}.${keyIn(key)}`, Buffer.from(JSON.stringify(fields)))
        }
        await new Promise(resolve => setImmediate(resolve)) // the socket is written between turns
      }
      // A stream stores in order, so this acknowledgement is one of all.
      const stored = await bucket.put('last', '{}')
      if (stored <= puts.length) throw new Error(`JetStream stored ${stored} of ${puts.length}`)
    },
    follow: async take => {
      const watch = await bucket.watch()
      void (async () => {
        for await (const entry of watch) take(entry.json<Fields>())
      })()
    },
    close: async () => {
      if (isServer) await bucket.destroy()
      await connection.close()
    }
  }
}

/** @param isServer whether it answers */
export async function bareNats ({ name, natsUrl }: Place, isServer: boolean): Promise<System> {
  const connection = await connect({ servers: natsUrl })
  const answer = Buffer.alloc(RECORD_BYTES)
  if (isServer) {
    connection.subscribe(name, { callback: (_, message) => void message.respond(answer) })
  }
  await connection.flush()
  return { get: key => connection.request(name, key), close: () => connection.close() }
}
