/**
 * Detects that the reader of standard output has exited while there is nothing to write, as after
 * `millpond consume | head -1`.
 *
 * A closed socket rejects even an empty write, but a closed pipe accepts one. Only poll(2) detects
 * that, and Node does not expose it. GNU `tail -f` polls its own output and dies of SIGPIPE, so it
 * serves as the detector. Without that program, the exit is noticed at the next line.
 */
import { spawn } from 'node:child_process'
import { fstatSync } from 'node:fs'
import { intervals } from '../../engine/timing.js'

/** @returns a function that stops watching */
export function whenReaderGone (call: () => void): () => void {
  const output = fstatSync(process.stdout.fd)
  if (output.isFIFO()) return watchPipe(call)
  if (!output.isSocket()) return () => {}
  const timer = setInterval(() => {
    if (process.stdout.writableLength === 0) process.stdout.write('', error => error && call())
  }, intervals.readerCheckMs)
  return () => clearInterval(timer)
}

function watchPipe (call: () => void): () => void {
  // Node would make the pipe a blocking one if the child got it as its standard output.
  const tail = spawn('sh', ['-c', `exec tail -f --pid=${process.pid} /dev/null >&3`], {
    stdio: ['ignore', 'ignore', 'ignore', process.stdout.fd]
  })
  tail.on('error', () => {})
  tail.on('exit', (_, signal) => signal === 'SIGPIPE' && call())
  return () => void tail.kill()
}
