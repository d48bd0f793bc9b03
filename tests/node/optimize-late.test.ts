import { spawnSync } from 'node:child_process'
import test from 'ava'
import { optimizeLate } from '../../node/optimize-late.js'

test('V8 is left alone where it was not measured, or where the user has set the flag', t => {
  t.false(optimizeLate({ versions: { v8: '12.4.254' }, execArgv: [] }))
  t.false(optimizeLate({ versions: { v8: '11.3.244' }, execArgv: ['--interrupt_budget=67584'] }))
})

test('the V8 of Node 20 takes the flag, and no V8 complains', t => {
  const module = new URL('../../node/optimize-late.js', import.meta.url).href
  const program = `
    import { cachedDataVersionTag as tagOfFlags } from 'node:v8'
    import { optimizeLate } from '${module}'
    const before = tagOfFlags()
    optimizeLate()
    process.stdout.write(String(tagOfFlags() !== before))`
  const loaders = process.execArgv.filter(flag => !flag.startsWith('--interrupt-budget'))
  const args = [...loaders, '--input-type=module', '--eval', program]
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  t.deepEqual([stdout, stderr], [String(process.version.startsWith('v20.')), ''])
})
