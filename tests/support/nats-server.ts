/** A nats-server for a test. It is gone when the test is, also where the test process is ended. */
export { freePort } from '../../verification/chaos/network-nats.js'
export { natsServerPath, startNatsServer, type NatsServer,
  type NatsServerOptions } from '../../verification/chaos/network-nats.js'

for (const [name, code] of [['SIGINT', 130], ['SIGTERM', 143]] as const) {
  process.once(name, () => process.exit(code))
}
