#!/usr/bin/env node
/**
 * The entry point of the `millpond` command. The work is done in program.ts and commands/, and this
 * file decides how the process ends.
 *
 * It exits explicitly, because a connection to an unresponsive server can keep a socket open long
 * after the command has finished.
 */
import { EXIT, failureOf } from './failure.js'
import { drained } from './output.js'
import { run } from './program.js'

// If the reader of progress and logs exits, the work continues and its status still counts.
process.stderr.on('error', () => {})

let status: number
try {
  status = await run(process.argv.slice(2))
} catch (error) {
  const failure = failureOf(error)
  status = failure.status
  process.stderr.write(
    status === EXIT.internal ? `${failure.line}\n` : `millpond: ${failure.line}\n`
  )
}
await Promise.all([process.stdout, process.stderr].map(drained))
process.exit(status)
