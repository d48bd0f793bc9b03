/** Runs Node in the place of this script: with its terminal, its signals and its exit status. */
import { spawn } from 'node:child_process'

/** @param {string[]} args of Node */
export function runNode (args) {
  const child = spawn(process.execPath, args, { stdio: 'inherit' })
  // Ctrl-C reaches the child by itself, as it shares our terminal; it decides how to end, and we
  // must outlive it to report its status. SIGTERM reaches only us.
  process.on('SIGINT', () => {})
  process.on('SIGTERM', () => child.kill('SIGTERM'))
  child.on('error', error => {
    console.error(error.message)
    process.exit(1)
  })
  child.on('exit', (code, signal) => {
    if (signal === null) process.exit(code ?? 1)
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}
