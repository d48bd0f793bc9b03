import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { ByteReader, ByteWriter } from '../../../engine/base/bytes.js'
import { readShapes, ShapeTable } from '../../../engine/row/row.js'
import { shapeOf, type Shape } from '../../../engine/row/shape.js'

// Names that come once fill the walk by which shapes are found, and it is begun again. A table that
// took equal shapes for different ones could not be read back.
test('equal shapes have one place in a table, however many came between them', t => {
  const once = (round: number): Shape[] =>
    Array.from({ length: 40_000 }, (_, i) => shapeOf([`once ${round} ${i}`]))
  const shapes = [shapeOf(['a', 'b']), ...once(1), shapeOf(['a', 'b']), ...once(2),
    shapeOf(['a', 'b']), shapeOf(['a', 'b'], 1)]
  t.not(shapes[0], shapes[80_002], 'otherwise this shows nothing')
  const table = new ShapeTable()
  for (const shape of shapes) table.add(shape)
  const writer = ByteWriter.begin()
  table.write(writer)
  const read = readShapes(new ByteReader(writer.end()), limits)
  t.is(read.length, 80_002)
  for (const shape of shapes) {
    const { names, set } = read[table.numberOf(shape)] as Shape
    if (names.join() !== shape.names.join() || set !== shape.set) t.fail(shape.text)
  }
})
