/**
 * Keeps HTTP clients from stalling a node or locking out a health probe (SPEC H8). Node.js parses
 * everything that one read returns, which may be thousands of pipelined requests, even if the
 * connection was closed at the second one. So the parser is fed one small chunk at a time.
 *
 * Invariants:
 * - A connection is closed if a request arrives before the previous response has been sent.
 * - It is also closed if more than limits.maxHttpRequestBytes arrive after the previous response.
 * - Beyond limits.maxMetricsConnections, the longest idle connection is closed. That is the new one
 *   only if all others are waiting for a response.
 */
import type { RequestListener, Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { limits } from '../../engine/limits.js'

interface PortConnection {
  /** Set until the response has been sent completely. */
  response: ServerResponse | undefined
  /** The bytes read since the last response was sent. */
  bytes: number
}

/** @returns a server that does not listen yet */
export async function guardedServer (answer: RequestListener): Promise<Server> {
  const { createServer } = await import('node:http') // most programs never need it
  /** Ordered by the time of their last response. */
  const connections = new Map<Socket, PortConnection>()
  const onRequest: RequestListener = (request, response) => {
    const { socket } = request
    const connection = connections.get(socket)
    if (connection === undefined || connection.response !== undefined) return void socket.destroy()
    connection.response = response
    response.once('finish', () => {
      connection.response = undefined
      connection.bytes = 0
      if (connections.delete(socket)) connections.set(socket, connection)
    })
    answer(request, response)
  }
  // By default, Node.js itself answers a request without a host or with an unknown `expect`, which
  // would bypass this guard.
  return createServer({ requireHostHeader: false }, onRequest)
    .on('checkExpectation', onRequest)
    .on('connection', (socket: Socket) => {
      const connection = { response: undefined, bytes: 0 }
      connections.set(socket, connection)
      socket.once('close', () => connections.delete(socket))
      socket.on('readable', () => parseInChunks(socket, connection))
      if (connections.size > limits.maxMetricsConnections) endLongestIdle(connections)
    })
}

/** With a listener for `readable`, the parser gets only the bytes that `read` takes. */
function parseInChunks (socket: Socket, connection: PortConnection): void {
  while (!socket.destroyed) {
    const chunk = socket.read(Math.min(socket.readableLength, limits.httpPieceBytes)) as
      | Buffer
      | null
    if (chunk === null) return
    connection.bytes += chunk.length
    if (connection.bytes > limits.maxHttpRequestBytes) socket.destroy()
  }
}

function endLongestIdle (connections: Map<Socket, PortConnection>): void {
  for (const [socket, { response }] of connections) {
    if (response?.writableEnded === false) continue
    connections.delete(socket) // its 'close' event may come after the next connection
    return void socket.destroy()
  }
}
