/**
 * Updates that are well formed where a forger wants them to be, and lie in one place: clocks,
 * incarnations, counts, lengths, shapes, marks. Bytes changed blindly hardly ever get past the
 * first check; these reach the last.
 */
import type { SimRandom } from '../../verification/sim/random.js'
import { drawIncarnation, type Material, type Mutation } from './world.js'
import { readWire, updateOf, writeWire, type WireEntry, type WireRun, type WireSection,
  type WireUpdate } from './wire.js'

/** Numbers at which something ends. */
const EDGES = [0, 1, 2, 127, 128, 4095, 4096, 4097, 2 ** 16, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1,
  2 ** 32, 2 ** 40, 2 ** 48 - 1, 2 ** 48, 2 ** 48 + 1, Number.MAX_SAFE_INTEGER - 1,
  Number.MAX_SAFE_INTEGER, NaN]

export function near (random: SimRandom, number: number): number {
  return random.chance(0.5) ? random.pick(EDGES) : Math.max(0, number + random.int(-2, 2))
}

const anyIncarnation = ({ random, own, writers }: Material): number =>
  random.pick([own, ...writers, drawIncarnation(random), near(random, own)])

type Bend = (wire: WireUpdate, material: Material, section: WireSection, run: WireRun) => void

function bent (name: string, bend: Bend): Mutation {
  return {
    name,
    mutate (material) {
      const { random, updates } = material
      const wire = readWire(random.pick(updates))
      const section = wire.sections.length === 0
        ? { incarnation: drawIncarnation(random), clock: 0, runs: [{ length: 1, entries: null }] }
        : random.pick(wire.sections)
      bend(wire, material, section, random.pick(section.runs))
      return writeWire(wire)
    }
  }
}

/** Bends one of the live entries, where there is one. */
function bentEntry (
  name: string,
  bend: (entry: WireEntry, random: SimRandom, wire: WireUpdate) => void
): Mutation {
  return bent(name, (wire, { random }) => {
    const entries = entriesOf(wire)
    if (entries.length > 0) bend(random.pick(entries), random, wire)
  })
}

export function entriesOf ({ sections }: WireUpdate): WireEntry[] {
  return sections.flatMap(({ runs }) => runs).flatMap(({ entries }) => entries ?? [])
}

export const wireMutations: readonly Mutation[] = [
  bent('the form of another release', (wire, { random }) => {
    wire.form = random.int(0, 255)
  }),
  bent('a clock forged', (_, { random }, section) => {
    section.clock = near(random, section.clock)
  }),
  bent('an incarnation forged', (_, material, section) => {
    section.incarnation = anyIncarnation(material)
  }),
  bent('a length forged', (_, { random }, __, run) => {
    run.length = near(random, run.length)
  }),
  bent('the number of runs forged', (_, { random }, section) => {
    section.count = near(random, section.runs.length)
  }),
  bent('the number of incarnations forged', (wire, { random }) => {
    wire.count = near(random, wire.sections.length)
  }),
  bent('the number of shapes forged', (wire, { random }) => {
    wire.shapeCount = near(random, wire.shapes.length)
  }),
  bent('the base forged', (wire, { random }) => {
    wire.base = near(random, wire.base)
  }),
  bent('runs in another order', (_, { random }, section) => {
    section.runs = random.shuffle(section.runs)
  }),
  bent('runs repeated', (_, { random }, section) => {
    section.runs.push(...section.runs.slice(random.int(0, 2)))
  }),
  bent('incarnations in another order', (wire, { random }) => {
    wire.sections = random.shuffle(wire.sections)
  }),
  bent('an incarnation twice', (wire, _, section) => {
    wire.sections.push(section)
  }),
  bent('live entries called superseded', (_, __, ___, run) => {
    run.entries = null
  }),
  bent('entries left out', (_, { random }, __, run) => {
    run.entries = run.entries === null ? null : random.some(run.entries, 0.5)
    if (random.chance(0.5)) run.length = run.entries?.length ?? run.length
  }),
  bent('shapes in another order', (wire, { random }) => {
    wire.shapes = random.shuffle(wire.shapes)
  }),
  bent('a shape twice', (wire, { random }) => {
    if (wire.shapes.length > 0) wire.shapes.push(random.pick(wire.shapes))
  }),
  bent('a shape that nobody uses', (wire, { random }) => {
    wire.shapes.push({ names: [random.pick(['x', 'other'])], set: random.int(0, 1) })
  }),
  bent('the names of a shape forged', (wire, { random }) => {
    const shape = wire.shapes.length === 0 ? { names: [], set: 0 } : random.pick(wire.shapes)
    const name = random.pick(['', '__proto__', 'x', 'n'.repeat(5000), '\uFFFD'])
    if (random.chance(0.5)) shape.names.push(name)
    else shape.names = shape.names.map(each => random.chance(0.5) ? name : each)
    if (random.chance(0.3)) shape.set = near(random, shape.set)
  }),
  bent('another number of values in a shape', (wire, { random }) => {
    for (const shape of wire.shapes) shape.set = random.int(0, shape.names.length + 1)
  }),
  bentEntry('other marks', (entry, random) => {
    entry.marks = random.chance(0.8) ? entry.marks ^ 1 << random.int(0, 3) : random.int(0, 255)
  }),
  bentEntry('a copy of some dot', (entry, random, { sections }) => {
    entry.marks |= 16
    entry.lineage = [random.pick(sections).incarnation, near(random, 2), near(random, 1)]
  }),
  bentEntry('a row under another shape', (entry, random, { shapes }) => {
    entry.shape = random.int(0, shapes.length)
  }),
  bentEntry('the times of an entry forged', (entry, random) => {
    const part = random.pick(['version', 'stamp'] as const)
    entry[part] = (random.chance(0.5) ? 1 : -1) * near(random, Math.abs(entry[part]))
    if (part === 'stamp') entry.marks |= 2
  }),
  bentEntry('the row of another entry', (entry, random, wire) => {
    entry.row = random.pick(entriesOf(wire)).row
  }),
  bentEntry('a row cut or made longer', (entry, random) => {
    const { row } = entry
    entry.row = random.chance(0.5)
      ? row.slice(0, random.int(0, row.length))
      : Uint8Array.from([...row, random.int(0, 255)])
  }),
  {
    name: "a continuation made of another writer's entries",
    mutate ({ random, updates, seen, writers, own }) {
      const wire = readWire(random.pick(updates))
      const entries = entriesOf(wire)
      const incarnation = random.pick([...writers, drawIncarnation(random), own])
      return updateOf(
        incarnation,
        seen.get(incarnation) ?? 0,
        entries.length === 0 ? 1 : random.some(entries, 0.5).concat(entries.slice(0, 1)),
        wire.shapes,
        wire.base
      )
    }
  },
  {
    name: 'a continuation of many superseded entries',
    mutate ({ random, seen, writers }) {
      const incarnation = random.pick([...writers, drawIncarnation(random)])
      const clock = seen.get(incarnation) ?? 0
      return updateOf(
        incarnation,
        clock,
        random.pick([1, 100, 2 ** 31, 2 ** 32, 2 ** 48 - clock, 2 ** 48])
      )
    }
  },
  {
    name: 'a continuation of many runs',
    mutate ({ random, seen, writers }) {
      const incarnation = random.pick(writers)
      const wire = readWire(updateOf(incarnation, seen.get(incarnation) ?? 0, 1))
      const runs = Array.from(
        { length: random.pick([10, 300]) },
        () => ({ length: 1, entries: null })
      )
      for (const section of wire.sections) section.runs = runs
      return writeWire(wire)
    }
  },
  {
    name: 'many incarnations',
    mutate ({ random }) {
      const first = random.int(10_000, 0xffffffff)
      const wire = readWire(updateOf(first, 0, 1))
      wire.sections = Array.from(
        { length: random.pick([2, 20, 100]) },
        (_, i) => ({ incarnation: first - i, clock: 0, runs: [{ length: 1, entries: null }] })
      )
      return writeWire(wire)
    }
  }
]
