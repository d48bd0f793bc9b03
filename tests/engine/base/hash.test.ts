import test from 'ava'
import xxhash from 'xxhash-wasm'
import { checksum32, hash32, hash64, hashOfText } from '../../../engine/base/hash.js'

test('hashes equal those of the API of xxhash-wasm, also above one page of memory', async t => {
  const api = await xxhash()
  for (const text of ['', 'a', '\ud800', 'é€😀'.repeat(9), '€'.repeat(100_000), 'short again']) {
    const bytes = Buffer.from(text.repeat(3))
    t.is(hash32(text), api.h32(text))
    t.is(hash32(text, 0xffff_fff0), api.h32(text, 0xffff_fff0))
    t.is(hashOfText(text), api.h64(text))
    t.is(checksum32(bytes), api.h32Raw(bytes))
    t.is(hash64(bytes), api.h64Raw(bytes))
  }
})
