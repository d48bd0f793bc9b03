/** A Redis server on loopback, without snapshots. */
import { spawn } from 'node:child_process'
import { freePort } from '../../verification/chaos/network-nats.js'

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
