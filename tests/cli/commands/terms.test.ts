/** Fields and conditions as a user types them. */
import test from 'ava'
import { fieldsOfTerms, whereOfTerms } from '../../../cli/commands/records.js'

test('a value is JSON where it reads as such, and no number is rounded (SPEC I7)', t => {
  t.deepEqual(
    fieldsOfTerms(['a=2.5', 'b=x=y', 'c="7"', 'd=', 'e=007', 'f=[1,null]',
      'id=12345678901234567891', '{"g":{"base64":"AQI="},"h":1e+21}']),
    {
      a: 2.5,
      b: 'x=y',
      c: '7',
      d: '',
      e: '007',
      f: [1, null],
      id: '12345678901234567891',
      g: Uint8Array.of(1, 2),
      h: 1e21
    }
  )
})

test('conditions on one field are joined (SPEC I9)', t => {
  t.deepEqual(whereOfTerms(['p>=1', 'c=a<b', 'p<2', 'q>0', 'q<=5']), {
    p: { gte: 1, lt: 2 },
    c: { eq: 'a<b' },
    q: { gt: 0, lte: 5 }
  })
  t.deepEqual(whereOfTerms(['{"c":{"in":[1,2]}}']), { c: { in: [1, 2] } })
  t.deepEqual(whereOfTerms(['s contains a=b', 's contains 7', 'c=a contains b']), {
    s: { contains: ['a=b', 7] },
    c: { eq: 'a contains b' }
  })
  t.throws(() => whereOfTerms(['p>2', 'p<1']), { message: /no value can meet/ })
  t.throws(() => whereOfTerms(['a==1']), { code: 'CONFIG_INVALID' })
})

test('several conditions in one argument are refused', t => {
  for (
    const term of ['a<1 and b=2', 'a=x OR b=y', 'a<1 b=2', 'a<1,b=2', 'a<1&&b=2', 'a=1 or 2',
      's contains x and b=2', 'a=x and s contains y', 'a="x" and b="y"']
  ) t.throws(() => whereOfTerms([term]), { message: /each condition as its own argument/ }, term)
  t.deepEqual(whereOfTerms(['c=Trinidad and Tobago', 'd="1 and b=2"', 'u=/?a=1&b=2']), {
    c: { eq: 'Trinidad and Tobago' },
    d: { eq: '1 and b=2' },
    u: { eq: '/?a=1&b=2' }
  })
})
