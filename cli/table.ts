/** Tables for people, with text aligned left and numbers aligned right. */
export function table (header: readonly string[], given: ReadonlyArray<readonly string[]>): string {
  // A consumer group can have any name, and control characters must not reach the terminal.
  const rows = given.map(row => row.map(cell => cell.replaceAll(/\p{Cc}/gu, '\uFFFD')))
  const isNumber = header.map((_, column) =>
    rows.length > 0 && rows.every(row => /^[\d.,]*$/.test(row[column] ?? ''))
  )
  const widths = header.map((name, column) =>
    Math.max(name.length, ...rows.map(row => row[column]?.length ?? 0))
  )
  return [header, ...rows].map(row =>
    `${
      row.map((cell, column) =>
        isNumber[column] === true
          ? cell.padStart(widths[column] ?? 0)
          : cell.padEnd(widths[column] ?? 0)
      ).join('  ').trimEnd()
    }\n`
  ).join('')
}
