/** millpond/connectors: caches as parts of a pipeline of streams. */
export { Sink, type SinkCounts } from './streams/sink.js'
export type { Overload, SinkEvent, SinkOptions } from './streams/sink-options.js'
