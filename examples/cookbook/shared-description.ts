// An editor and a feed change one product page at the same time, and neither loses anything.
import * as Y from 'yjs'
import { openNode } from '../../index.js'
import { MillpondProvider } from '../../connectors/yjs/index.js'

const node = await openNode({ cluster: 'shop', caches: { items: { shards: 16 } } })
const items = node.cache('items', { price: 'register', page: 'document' })

await items.put('lamp', { price: 2.55 })
await items.edit('lamp', 'page', doc => doc.getText('description').insert(0, 'A lamp.'))

// The editor has a Y.Doc of its own, to which any Yjs binding can attach.
const doc = new Y.Doc()
const provider = new MillpondProvider(items, 'lamp', 'page', doc)
await provider.whenSynced

const byFeed = items.edit('lamp', 'page', page => {
  const description = page.getText('description')
  description.insert(description.length, ' Ships today.')
  page.getArray('images').push(['front.jpg'])
})
doc.getText('description').insert(2, 'brass ')
await Promise.all([byFeed, provider.flush()])

console.log(JSON.stringify(await items.get('lamp')))

provider.destroy()
await node.close()
