/** The changes between two states of a record (DetailedRecord), each dated when it happened. */

/** @returns `{ at, what, fields }` for each change, the latest first. `at` is in microseconds */
export function changesBetween (before, now) {
  const changes = new Map()
  const add = (at, what, field) => {
    const change = changes.get(`${at} ${what}`) ?? { at, what, fields: [] }
    changes.set(`${at} ${what}`, change)
    if (field) change.fields.push(field)
  }
  const old = new Map(before.fields.map(it => [it.name, it]))
  for (const { name, text, writtenAt } of now.fields) {
    const was = old.get(name)
    if (was?.text !== text || was.writtenAt !== writtenAt) add(writtenAt, 'written', [name, text])
    old.delete(name)
  }
  const isCleared = now.clearedAt !== undefined && now.clearedAt !== before.clearedAt
  for (const { name, endedAt, hasExpired } of now.ended) {
    const isNew = !before.ended.some(it => it.name === name && it.endedAt === endedAt)
    if (old.delete(name) || isNew) add(endedAt, hasExpired ? 'expired' : 'removed', [name, ''])
  }
  // A replacement is a delete and a write at one time.
  const isDeleted = isCleared && !changes.has(`${now.clearedAt} written`)
  if (isDeleted) add(now.clearedAt, 'deleted')
  // These have no tombstone of their own, or it was purged while the page had no stream.
  for (const { name, expires } of now.unlisted > 0 ? [] : old.values()) {
    const hasExpired = expires <= (isCleared ? now.clearedAt : Date.now() * 1000)
    if (hasExpired) add(expires, 'expired', [name, ''])
    else if (!isDeleted) add(isCleared ? now.clearedAt : null, 'removed', [name, ''])
  }
  if (changes.size === 0 && now.unlisted > 0 && now.writtenAt > before.writtenAt) {
    add(now.writtenAt, 'other fields written')
  }
  return [...changes.values()].sort((a, b) => (b.at ?? 0) - (a.at ?? 0))
}
