/**
 * A real Kafka broker for tests and benchmarks: one process in KRaft mode, on 127.0.0.1. Maven
 * fetches its libraries on the first run.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import type { Admin } from '@platformatic/kafka'
import { loadKafka } from '../../connectors/bridges/kafka.js'
import { Certificates, freePort } from '../../verification/chaos/network-nats.js'
import { removeOnTeardown, type Scope } from '../../verification/chaos/scope.js'
import { waitFor } from '../../verification/testing/support.js'
import { ensureServer } from '../ensure-server.js'

const run = promisify(execFile)
/** It shares two processors with everything else, and runs too briefly for the second compiler. */
const JVM = ['-Xmx384m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1']
/** The login of the secure listener, by PLAIN or SCRAM-SHA-512. */
export const LOGIN = { user: 'bridge', pass: 'test-password' }

export interface KafkaMessage {
  readonly key?: string
  /** Undefined makes a tombstone. */
  readonly value?: string
  readonly partition?: number
  readonly timestamp?: bigint
}

export interface KafkaBroker {
  readonly brokers: string[]
  /** A listener that needs TLS and SASL. */
  readonly secure: { readonly brokers: string[], readonly caFile: string }
  withAdmin<T>(use: (admin: Admin) => Promise<T>): Promise<T>
  createTopic(topic: string, partitions?: number, maxMessageBytes?: number): Promise<void>
  send(topic: string, messages: readonly KafkaMessage[]): Promise<void>
  /** The sum of the offsets that a group has committed. */
  committed(group: string): Promise<number>
  /** Kills the broker, and starts it again on its data. */
  restart(): Promise<void>
}

export async function startKafka (scope: Scope): Promise<KafkaBroker> {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-kafka-'))
  removeOnTeardown(scope, () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  const at = (name: string): string => join(folder, name)
  const java = join(dirname(realpathSync(ensureServer('javac'))), 'java')
  await run(ensureServer('mvn'), ['--batch-mode', '--quiet', '--file',
    join(import.meta.dirname, 'pom.xml'), 'dependency:build-classpath',
    `-Dmdep.outputFile=${at('class-path')}`])
  const jvm = [...JVM, '--class-path', readFileSync(at('class-path'), 'utf8')]
  const certificates = await Certificates.make(scope)
  if (certificates === undefined) throw new Error('the Kafka broker needs openssl')
  const pems = ['server.key', 'good.pem'].map(name => readFileSync(certificates.fileOf(name)))
  writeFileSync(at('server.pem'), pems.join(''))
  const ports = [await freePort(), await freePort(), await freePort()] as const
  const [plain, secure, controller] = ports.map(port => `127.0.0.1:${port}`) as [
    string,
    string,
    string
  ]
  const security = 'org.apache.kafka.common.security'
  const settings = {
    'process.roles': 'broker,controller',
    'node.id': 1,
    'controller.quorum.voters': `1@${controller}`,
    'controller.listener.names': 'CONTROLLER',
    listeners: `PLAINTEXT://${plain},SASL_SSL://${secure},CONTROLLER://${controller}`,
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT',
    'log.dirs': at('data'),
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': at('server.pem'),
    'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-512',
    'listener.name.sasl_ssl.plain.sasl.jaas.config':
      `${security}.plain.PlainLoginModule required user_${LOGIN.user}="${LOGIN.pass}";`,
    'listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config':
      `${security}.scram.ScramLoginModule required;`,
    'auto.create.topics.enable': false,
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
    'group.initial.rebalance.delay.ms': 0,
    'group.min.session.timeout.ms': 1000,
    'broker.heartbeat.interval.ms': 500,
    'broker.session.timeout.ms': 3000,
    'log.cleaner.dedupe.buffer.size': 2 ** 21
  }
  writeFileSync(at('settings'), Object.entries(settings).map(it => it.join('=')).join('\n'))
  await run(java, [...jvm, 'kafka.tools.StorageTool', 'format', '--config', at('settings'),
    '--cluster-id', 'bWlsbHBvbmQtdGVzdHMtMQ', '--add-scram',
    `SCRAM-SHA-512=[name=${LOGIN.user},password=${LOGIN.pass}]`])

  const { Admin, Producer, stringSerializers } = await loadKafka()
  const client = { clientId: 'test', bootstrapBrokers: [plain], retries: 100, retryDelay: 200 }
  const withAdmin: KafkaBroker['withAdmin'] = async use => {
    const admin = new Admin(client)
    return await use(admin).finally(() => admin.close())
  }
  let broker: ChildProcess | undefined
  let ended: Promise<unknown> | undefined
  const kill = (): unknown => {
    broker?.kill('SIGKILL')
    return ended
  }
  process.prependOnceListener('exit', kill)
  scope.teardown(kill)
  const start = async (): Promise<void> => {
    const child = broker = spawn(java, [...jvm, 'kafka.Kafka', at('settings')])
    ended = once(child, 'close')
    let log = ''
    for (const output of [child.stdout, child.stderr]) {
      output.setEncoding('utf8').on('data', (text: string) => log = (log + text).slice(-4000))
    }
    const isUp = (): Promise<boolean> => {
      if (child.exitCode !== null) throw new Error(`Kafka has ended: ${log}`)
      const socket = connect(ports[0], '127.0.0.1')
      return once(socket, 'connect').then(() => true, () => false).finally(() => socket.destroy())
    }
    await waitFor(isUp, 'Kafka', 120_000)
    await withAdmin(admin => admin.metadata({ topics: [] }))
  }
  await start()
  return {
    brokers: [plain],
    secure: { brokers: [secure], caFile: certificates.fileOf('authority.pem') },
    withAdmin,
    createTopic: (topic, partitions = 1, maxMessageBytes = 2 ** 20) =>
      withAdmin(async admin => {
        const configs = [{ name: 'max.message.bytes', value: `${maxMessageBytes}` }]
        await admin.createTopics({ topics: [topic], partitions, replicas: 1, configs })
      }),
    async send (topic, messages) {
      const producer = new Producer({
        ...client,
        serializers: stringSerializers,
        acks: -1,
        idempotent: true
      })
      try {
        for (let i = 0; i < messages.length; i += 2000) {
          await producer.send({
            messages: messages.slice(i, i + 2000).map(it => ({ topic, ...it }))
          })
        }
      } finally {
        await producer.close()
      }
    },
    committed: group =>
      withAdmin(async admin => {
        const groups = await admin.listConsumerGroupOffsets({ groups: [group] })
        return groups.flatMap(it => it.topics).flatMap(it => it.partitions)
          .reduce((sum, it) => sum + Number(it.committedOffset), 0)
      }),
    async restart () {
      await kill()
      await start()
    }
  }
}
