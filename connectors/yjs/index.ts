/** millpond/yjs: binds a Y.Doc to a document in a cache, and mirrors records in a Y.Map. */
export { Mirror, type MirrorOptions } from './mirror.js'
export { MillpondProvider, type ProviderOptions } from './provider.js'
