/**
 * The child's side: it exits together with its parent. This also covers a parent that exited while
 * the child was still loading, in which case the child gets no event.
 */
export function endWithSuite (): void {
  const end = (): never => process.exit(1)
  process.once('disconnect', end)
  process.on('error', end) // a message to the parent could not be sent
  if (!process.connected) end()
}
