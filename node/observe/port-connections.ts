/**
 * Keeps the callers of the port of the metrics from holding up a node, or from shutting out a probe
 * (SPEC H8). Node.js parses all of a read, which may be thousands of requests, also for a
 * connection that was ended at the second. So the parser is given a piece at a time.
 *
 *   idle --a request--> asked --its answer is written--> idle, with the answer on its way
 *
 *   invariants   a request that comes before the last answer has left ends its connection
 *                so do more than limits.maxHttpRequestBytes since the last answer
 *                beyond limits.maxMetricsConnections, the longest idle connection is ended. That is
 *                  the new one only where all others are asked
 */
import type { RequestListener, Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { limits } from '../../engine/limits.js'

interface PortConnection {
  /** Until all of it has left. */
  response: ServerResponse | undefined
  /** Read since the last answer has left. */
  bytes: number
}

/** @returns a server that does not listen yet */
export async function guardedServer (answer: RequestListener): Promise<Server> {
  const { createServer } = await import('node:http') // most programs never need it
  /** In the order of their last answers. */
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
  // Node.js would answer a request without a host, or with an odd `expect`, past this guard.
  return createServer({ requireHostHeader: false }, onRequest)
    .on('checkExpectation', onRequest)
    .on('connection', (socket: Socket) => {
      const connection = { response: undefined, bytes: 0 }
      connections.set(socket, connection)
      socket.once('close', () => connections.delete(socket))
      socket.on('readable', () => parseInPieces(socket, connection))
      if (connections.size > limits.maxMetricsConnections) endLongestIdle(connections)
    })
}

/** With a listener for `readable`, the parser gets only the bytes that `read` takes. */
function parseInPieces (socket: Socket, connection: PortConnection): void {
  while (!socket.destroyed) {
    const piece = socket.read(Math.min(socket.readableLength, limits.httpPieceBytes)) as
      | Buffer
      | null
    if (piece === null) return
    connection.bytes += piece.length
    if (connection.bytes > limits.maxHttpRequestBytes) socket.destroy()
  }
}

function endLongestIdle (connections: Map<Socket, PortConnection>): void {
  for (const [socket, { response }] of connections) {
    if (response?.writableEnded === false) continue
    connections.delete(socket) // its event may come behind the next connection
    return void socket.destroy()
  }
}
