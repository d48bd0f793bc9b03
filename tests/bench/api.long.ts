/** The benchmark of the JSON API runs. No speed is asserted. */
import test from 'ava'
import { apiTable, runApi } from '../../bench/api/api.js'

test('the JSON API and the native client both write, read and consume every record', async t => {
  t.timeout(120_000)
  const report = await runApi(true)
  for (const { native, api } of Object.values(report.rates)) {
    t.deepEqual([...native, ...api].map(rate => rate > 0), [true, true], apiTable(report))
  }
})
