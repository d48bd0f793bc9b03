/**
 * Notices that the reader of standard output has left while there is nothing to write, as after
 * `millpond consume | head -1`.
 *
 *   a socket   refuses even an empty write
 *   a pipe     takes that. Only poll(2) tells, which Node does not offer. GNU `tail -f` calls it
 *              for its own output, and ends by SIGPIPE. Without that program the next line tells
 */
import { spawn } from 'node:child_process'
import { fstatSync } from 'node:fs'
import { intervals } from '../../engine/timing.js'

/** @returns stops watching */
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
