/**
 * Sets to which many writers add. Each element identifies its writer, so that it can be traced. The
 * writer later removes the element and sometimes adds it again, always after the previous operation
 * was answered. A removal is often sent from a replica that has the element, so it is known to have
 * seen the add, whichever replicas took that.
 */
import type { Element } from '../../../engine/fields/set.js'
import { Writer } from '../writer.js'
import { fieldKey, operate, ownReplica, type LoopPlan } from './operate.js'

const SET_FIELD = 'tags'

export async function sets (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let i = 0; writer.going; i++) {
    const key = fieldKey(writer, 'set', String(random.int(0, keys - 1)))
    const elements = Array.from(
      { length: random.pick([1, 1, 3]) },
      (_, n) =>
        random.chance(0.2)
          ? ((id * 100 + host.life) * 10_000 + i) * 3 + n
          : `${id}.${host.life}.${i}.${n}`
    )
    void cycleElements(writer, key, elements, pauseMs)
    await writer.sleep(random.between(0, pauseMs * 3))
  }
}

/** Adds some elements, and then removes and re-adds them one by one. */
async function cycleElements (
  writer: Writer,
  key: string,
  elements: readonly Element[],
  pauseMs: number
): Promise<void> {
  const { random } = writer
  await changeSet(writer, key, elements, true)
  // A set that only grows would dominate the run.
  for (const element of elements) {
    if (!writer.going || random.chance(0.15)) return
    await writer.sleep(random.between(0, pauseMs * random.pick([1, 10])))
    const remover = random.chance(0.5) ? replicaOf(writer, key, element) ?? writer : writer
    await inProcessOf(remover, () => changeSet(remover, key, [element], false))
    if (!writer.going || !random.chance(0.2)) continue
    await changeSet(writer, key, [element], true)
    if (random.chance(0.5)) await changeSet(writer, key, [element], false)
  }
}

/** Runs in the process of the writer's host, so that its machine tracks the unstored writes. */
function inProcessOf ({ host: { process } }: Writer, run: () => Promise<void>): Promise<void> {
  return new Promise(resolve => {
    process?.enter(() => resolve(run()))
  })
}

/** A writer at a replica of the key that has the element. */
function replicaOf (
  { world, host, random, options }: Writer,
  key: string,
  element: Element
): Writer | undefined {
  const replicas = world.hostsOf(host.cluster).map(each => new Writer(world, each, random, options))
    .filter(each => each.going && hasAll(ownReplica(each, key)?.fields?.[SET_FIELD], [element]))
  return replicas.length === 0 ? undefined : random.pick(replicas)
}

function hasAll (held: unknown, elements: readonly Element[]): boolean {
  return Array.isArray(held) && elements.every(element => held.includes(element))
}

async function changeSet (
  writer: Writer,
  key: string,
  elements: readonly Element[],
  add: boolean
): Promise<void> {
  const own = ownReplica(writer, key)
  const seen = own?.operates === true && (add || hasAll(own.fields?.[SET_FIELD], elements))
  await operate<'set'>(
    writer,
    key,
    { add, elements, seen },
    (cache, options) =>
      add
        ? cache.addToSet(key, SET_FIELD, elements, options)
        : cache.removeFromSet(key, SET_FIELD, elements, options)
  )
}
