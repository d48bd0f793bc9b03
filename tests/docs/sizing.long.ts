/** The commands of docs/sizing.md print what the page shows. */
import test from 'ava'
import { millpond } from '../support/millpond-process.js'
import { blocksOf, readSource } from './pages.js'

const page = readSource('docs/sizing.md')

test('each worked answer of the page is what the command prints (SPEC I15)', async t => {
  const blocks = blocksOf(new Map([['', page]]), 'sh').filter(({ code }) => code.includes(' size '))
  t.true(['100M', '1B'].every(records => blocks.some(({ code }) => code.includes(` ${records} `))))
  for (const { code, output } of blocks) {
    t.is((await millpond(t, code.trim().split(' ').slice(1))).stdout, output ?? '', code)
  }
})
