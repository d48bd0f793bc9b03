import test from 'ava'
import { amongLeast } from '../../../engine/garbage/least.js'

test('the least of any six numbers are those that a sort puts first', t => {
  for (let code = 0; code < 3 ** 6; code++) {
    const values = Array.from({ length: 6 }, (_, i) => Math.floor(code / 3 ** i) % 3)
    for (let count = 1; count <= 6; count++) {
      const found = values.filter(amongLeast(values, count))
      t.is(
        found.sort((a, b) => a - b).join(),
        values.toSorted((a, b) => a - b).slice(0, count).join()
      )
    }
  }
})
