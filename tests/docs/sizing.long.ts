/** The commands of docs/sizing.md print what the page shows. */
import test from 'ava'
import { millpond } from '../support/millpond-process.js'
import { blocksOf, readSource } from './pages.js'

const page = readSource('docs/sizing.md')

test('each answer on the page is what the command prints (SPEC I15)', async t => {
  const blocks = blocksOf(new Map([['', page]]), 'sh').filter(({ code }) => code.includes(' size '))
  t.not(blocks.length, 0)
  for (const { code, output } of blocks) {
    t.is((await millpond(t, code.trim().split(' ').slice(2))).stdout, output ?? '', code)
  }
})
