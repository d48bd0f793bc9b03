/**
 * Ports for servers that must restart on the same port. They lie below the ephemeral range, because
 * the system may give an ephemeral port to another listener while the server is down.
 */
import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'

/** Linux hands out ports from 32,768 on, and other systems from 49,152 on. */
const FROM = 12_000
const BELOW = 32_000
const PORT_ATTEMPTS = 100

/**
 * Ports already handed out. They may look free, because their servers have not started or are
 * restarting.
 */
const usedPorts = new Set<number>()

/**
 * Finds a port that is free on the loopback address.
 * @throws Error if none is found
 */
export async function freePort (): Promise<number> {
  for (let attempt = 0; attempt < PORT_ATTEMPTS; attempt++) {
    const port = randomInt(FROM, BELOW)
    if (usedPorts.has(port)) continue
    usedPorts.add(port)
    if (await isFree(port)) return port
  }
  throw new Error(`none of ${PORT_ATTEMPTS} ports between ${FROM} and ${BELOW} is free on 127.0.0.1`)
}

function isFree (port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer().once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
