/**
 * A process of the sizing benchmark. With arguments it is that `millpond` command, and tells what
 * it has used so far. Without any it runs simulated clusters.
 */
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { run } from '../../cli/program.js'
import { heapBytes } from '../measure.js'
import type { SimulatedScene } from './scenes.js'

export type SizingRequest =
  | { readonly type: 'work' | 'memory' }
  | { readonly type: 'simulate', readonly scene: SimulatedScene, readonly forMs: number }

const sockets: Socket[] = []
subscribe('net.client.socket', message => sockets.push((message as { socket: Socket }).socket))

async function answer (request: SizingRequest): Promise<unknown> {
  if (request.type === 'simulate') {
    const { observeSimulated } = await import('./simulated-cluster.js')
    return await observeSimulated(request.scene, request.forMs)
  }
  if (request.type === 'memory') {
    return { heapBytes: heapBytes(), processBytes: process.resourceUsage().maxRSS * 1024 }
  }
  const { user, system } = process.cpuUsage()
  const networkBytes = sockets.reduce((sum, it) => sum + it.bytesRead + it.bytesWritten, 0)
  return { cpuUs: user + system, networkBytes }
}

process.on('disconnect', () => process.exit())
process.on('message', (request: SizingRequest) => {
  void answer(request).then(result => process.send?.(result))
})
if (process.argv.length > 2) process.exit(await run(process.argv.slice(2)))
