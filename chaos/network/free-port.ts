/**
 * Ports for servers that come back at the same one. They lie below those that the system hands out
 * by itself: it gave such a port to another listener while its server was not running.
 */
import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'

/** Linux hands out ports from 32,768 on, and other systems from 49,152 on. */
const FROM = 12_000
const BELOW = 32_000
const ATTEMPTS = 100

/** Their servers may not have started yet, or be between two lives. */
const given = new Set<number>()

/** A port on the loopback address that is free now. @throws Error where none is found */
export async function freePort (): Promise<number> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const port = randomInt(FROM, BELOW)
    if (given.has(port)) continue
    given.add(port)
    if (await isFree(port)) return port
  }
  throw new Error(`none of ${ATTEMPTS} ports between ${FROM} and ${BELOW} is free on 127.0.0.1`)
}

function isFree (port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer().once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
