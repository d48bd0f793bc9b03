/** Queries as people type them: each runs as it is meant, or is a syntax error. */
import test from 'ava'
import { parseQuery } from '../../dashboard/records/query-parser.js'

test('conditions are joined by "and" or commas, and texts have any quotes (SPEC W2)', t => {
  const both = { price: { lt: 20 }, country: { eq: 'FR' } }
  const cases: Record<string, object> = {
    'price<20 and country=FR': both,
    'price < 20, country = "FR"': both,
    "price<20 AND country=='FR'": both,
    '{"price":{"lt":20},"country":{"eq":"FR"}}': both,
    'price>=-1.5 && price<=2e3': { price: { gte: -1.5, lte: 2000 } },
    'country = "United Kingdom"': { country: { eq: 'United Kingdom' } },
    'city = Zürich, mail = a.b@c-d.fr': { city: { eq: 'Zürich' }, mail: { eq: 'a.b@c-d.fr' } },
    "day >= '2027-01-01'": { day: { gte: '2027-01-01' } },
    "'unit price' = 'a, b and c''s'": { 'unit price': { eq: "a, b and c's" } },
    'country in (IN, "DE", 7)': { country: { in: ['IN', 'DE', 7] } },
    'tags contains new and tags contains 5': { tags: { contains: ['new', 5] } },
    'zip="75001", code=007, sold=true': {
      zip: { eq: '75001' },
      code: { eq: '007' },
      sold: { eq: true }
    },
    'id=12345678901234567891': { id: { eq: '12345678901234567891' } }
  }
  for (const [text, where] of Object.entries(cases)) t.deepEqual(parseQuery(text), where, text)
  t.deepEqual(Object.keys(parseQuery('__proto__=1')), ['__proto__'])
})

test('anything else is a syntax error that says what is wrong (SPEC W2)', t => {
  const cases: Record<string, RegExp> = {
    'country=FR or country=DE': /"or" is not supported/,
    'country != FR': /expected =, .* after country, but found !=/,
    'price<20 country=FR': /expected "and" or the end of the query, but found country/,
    'country = FR limit 10': /found limit. Quote a text that has spaces/,
    'country=FR order by price': /found order/,
    'where country=FR': /after where, but found country/,
    'country = FR*': /FR\* has special characters/,
    'country=`FR`': /`FR` has special characters/,
    'price < abc': /abc is not a number. To compare texts, quote it/,
    'price<020': /020 is not a number/,
    'sold = True': /write true in lower case, or quote True/,
    'note in (NULL)': /write null in lower case/,
    'price<20€': /20€ has special characters/,
    "country='FR": /the quote ' is not closed/,
    'country=“FR”': /expected a value, but found “/,
    'country=Trinidad and Tobago': /after Tobago, but the query ends/,
    'price<1 and price<2': /price has two conditions with </,
    'price =< 2': /found =</,
    'price<20 and': /expected a field name/,
    '(price<20)': /expected a field name, but found \(/,
    '{price: 1}': /valid JSON/,
    '': /expected a field name/
  }
  for (const [text, message] of Object.entries(cases)) {
    t.like(t.throws(() => parseQuery(text), { message }, text), { status: 400 })
  }
})
