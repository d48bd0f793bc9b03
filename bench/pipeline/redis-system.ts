/** Redis without persistence, with values in JSON and pipelines of a thousand commands. */
import { spawn } from 'node:child_process'
import { Redis } from 'ioredis'
import { freePort } from '../../chaos/network/free-port.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Fields } from '../../index.js'
import { BATCH, BATCHES_IN_FLIGHT, inFlight, type Place, type System } from './system.js'

/** @param more arguments of the server */
export async function startRedis (
  path: string,
  more: readonly string[] = []
): Promise<{ port: number, pid: number, stop: () => void }> {
  const port = await freePort()
  const server = spawn(path, ['--bind', '127.0.0.1', '--port', String(port), '--save', '', ...more])
  const stop = (): void => void server.kill('SIGKILL')
  process.once('exit', stop)
  server.once('exit', () => process.off('exit', stop))
  let log = ''
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).once('exit', () => reject(new Error(`redis-server ended: ${log}`)))
    server.stdout.on('data', data => {
      if ((log += String(data)).includes('Ready to accept')) resolve()
    })
  })
  return { port, pid: server.pid as number, stop }
}

/** @param isServer whether it empties the database at the end */
export async function redis (
  { system, name, redisPort }: Place,
  isServer: boolean
): Promise<System> {
  const client = new Redis(redisPort, '127.0.0.1')
  await client.ping()
  let isClosed = false
  const pageAfter = (id: string) => client.xread('COUNT', BATCH, 'BLOCK', 0, 'STREAMS', name, id)
  /** The next page is asked for first, as Millpond's consumer does. */
  async function read (take: (fields: Fields) => void): Promise<void> {
    for (let next = pageAfter('0');;) {
      const page = (await next)?.[0]?.[1] ?? []
      next = pageAfter(page.at(-1)?.[0] ?? '0')
      for (const [, [, json = '']] of page) take(JSON.parse(json) as Fields)
    }
  }
  return {
    write: async puts => {
      await inFlight(BATCHES_IN_FLIGHT, piecesOf(puts, BATCH), async some => {
        const pipeline = client.pipeline()
        for (const [key, fields] of some) {
          if (system === 'redis-keys') pipeline.set(key, JSON.stringify(fields))
          else pipeline.xadd(name, '*', key, JSON.stringify(fields))
        }
        for (const [error] of await pipeline.exec() ?? []) if (error !== null) throw error
      })
    },
    follow: take => {
      void read(take).catch((error: unknown) => {
        if (!isClosed) throw error
      })
      return Promise.resolve()
    },
    getMany: async keys =>
      (await client.mget(keys)).map(json => json === null ? undefined : JSON.parse(json) as Fields),
    close: async () => {
      if (isServer) await client.flushall()
      isClosed = true
      client.disconnect()
    }
  }
}
