/**
 * Processes of the load end with the suite that started them, also where it went while they were
 * still being loaded: nobody is told of that any more.
 */
export function endWithSuite (): void {
  const end = (): never => process.exit(1)
  process.once('disconnect', end)
  process.on('error', end) // of a message that it can no longer be sent
  if (!process.connected) end()
}
