/**
 * The Helm chart and the compose file. Real Helm renders the chart, and their commands run as
 * processes, with a folder for each volume. This shows nothing of a container engine, of
 * scheduling, or of owners and users.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { parse, parseAllDocuments } from 'yaml'
import { connect } from '../../index.js'
import { READY_MS } from '../../verification/chaos/cluster-nodes.js'
import { waitFor } from '../../verification/testing/support.js'
import { newPlace, newServer } from '../cli/settings/places.js'
import { checkout } from '../support/checkout.js'
import { startMillpond } from '../support/millpond-process.js'
import { freePort } from '../support/nats-server.js'
import { outputOfProgram, runProgram } from './programs.js'

const CHART = join(checkout, 'deploy/helm')
const helm = outputOfProgram([process.execPath, 'scripts/ensure-server.mjs', 'helm'], checkout)
  .trim().split('\n').at(-1) as string

interface Manifest {
  kind: string
  metadata: { name: string, labels: Record<string, string> }
  data: Record<string, string>
  spec: {
    replicas: number,
    podManagementPolicy?: string,
    selector: { matchLabels: Record<string, string> },
    template: {
      metadata: { labels: Record<string, string> },
      spec: { containers: [Container] }
    }
  }
}

interface Container {
  image: string
  args: string[]
  env: Array<{ name: string, value?: string, valueFrom?: { fieldRef: { fieldPath: string } } }>
  volumeMounts: Array<{ name: string, mountPath: string }>
  livenessProbe: { httpGet: { path: string } }
  readinessProbe: { httpGet: { path: string } }
}

interface ComposeService {
  command: string[]
  environment: Record<string, string>
  volumes: [string]
  healthcheck: { test: string[] }
}

const helmWith = (t: ExecutionContext, args: string[], values: object) =>
  runProgram([helm, ...args, CHART, '--values', newPlace(t).file('values.json', values)], checkout)

function render (t: ExecutionContext, values: object): (kind: string) => Manifest {
  const { status, stdout, output } = helmWith(t, ['template', 'shop'], values)
  t.is(status, 0, output)
  const manifests = parseAllDocuments(stdout).map(it => it.toJS() as Manifest)
  return kind => manifests.find(it => it.kind === kind) as Manifest
}

/** Gives a container folders for its volumes, and a loopback port for its own address. */
async function standIn (t: ExecutionContext, mountPaths: string[]) {
  const [place, port] = [newPlace(t), await freePort()]
  for (const path of mountPaths) mkdirSync(join(place.folder, path), { recursive: true })
  const local = (text: string): string =>
    text.replace(new RegExp(mountPaths.join('|')), path => join(place.folder, path))
      .replace('0.0.0.0', '127.0.0.1').replace(/\b9464\b/, String(port))
  return {
    local,
    isUp: (path: string): Promise<boolean> =>
      fetch(`http://127.0.0.1:${port}${path}`).then(answer => answer.ok, () => false),
    start: (args: string[], env: Record<string, string>, more: string[] = []) =>
      startMillpond(
        t,
        args.map(local),
        [],
        place.within(
          ...Object.entries(env).map(([name, value]) => `${name}=${local(value)}`),
          ...more
        )
      )
  }
}

const RECORDS = Array.from({ length: 200 }, (_, n) => [`k${n}`, { n }] as const)

async function clientOf (t: ExecutionContext, cluster: string, nats: object) {
  const client = await connect({ cluster, nats: nats as { servers: string } })
  t.teardown(() => client.close())
  return client
}

test.serial('the chart passes lint, and all its parts select the pods (SPEC U10)', t => {
  const values = {
    config: { nats: { servers: 'nats://nats:4222' } },
    serviceMonitor: { enabled: true, labels: { release: 'prometheus' } }
  }
  for (const antiAffinity of ['required', 'preferred']) {
    const { status, output } = helmWith(t, ['lint', '--strict'], { ...values, antiAffinity })
    t.is(status, 0, output)
  }
  const manifest = render(t, values)
  const pod = manifest('StatefulSet').spec.template
  t.deepEqual<unknown, unknown>(manifest('Service').spec.selector, pod.metadata.labels)
  t.deepEqual(manifest('PodDisruptionBudget').spec.selector.matchLabels, pod.metadata.labels)
  t.like(manifest('Service').metadata.labels, manifest('ServiceMonitor').spec.selector.matchLabels)
  t.like(pod.spec, {
    affinity: {
      podAntiAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: [
          { labelSelector: { matchLabels: pod.metadata.labels } }
        ]
      }
    }
  })
  const { version } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8')) as {
    version: string
  }
  t.is(pod.spec.containers[0].image, `millpond:${version}`)
  t.deepEqual(render(t, { ...values, nodes: 5 })('StatefulSet').spec.template, pod)
  const config = { ...values.config, durability: 'async' }
  t.notDeepEqual(render(t, { ...values, config })('StatefulSet').spec.template, pod)
})

test.serial('the chart refuses missing servers, secrets as text, and typos (SPEC U10)', t => {
  const nats = { servers: 'nats://nats:4222' }
  for (
    const [values, message] of [
      [{}, /Set config\.nats\.servers/],
      [{ config: { nats: { ...nats, pass: 'hidden' } } }, /config\.nats\.passFile/],
      [{ config: { nats }, replicas: 5 }, /replicas/]
    ] as const
  ) {
    const { status, output } = helmWith(t, ['template', 'shop'], values)
    t.not(status, 0)
    t.regex(output, message)
  }
})

test.serial('the pods start, roll and return from nothing with their data (SPEC U10)', async t => {
  t.timeout(2 * READY_MS)
  const { url } = await newServer(t, 'authorization { user: node, password: hidden }')
  const manifest = render(t, {
    config: { nats: { servers: url, user: 'node' }, caches: { offers: { shards: 16 } } },
    secretName: 'logins',
    env: [{ name: 'MILLPOND_NATS_PASS_FILE', value: '/etc/millpond/secrets/$(MILLPOND_NAME)' }]
  })
  const { metadata, spec } = manifest('StatefulSet')
  const [container] = spec.template.spec.containers
  const mountOf = (name: string) => container.volumeMounts.find(it => it.name === name)?.mountPath
  const pods = await Promise.all(Array.from({ length: spec.replicas }, async (_, at) => {
    const name = `${metadata.name}-${at}`
    const { local, isUp, start } = await standIn(t, container.volumeMounts.map(it => it.mountPath))
    for (const [file, text] of Object.entries(manifest('ConfigMap').data)) {
      writeFileSync(local(`${mountOf('config')}/${file}`), text)
    }
    writeFileSync(local(`${mountOf('secrets')}/${name}`), 'hidden', { mode: 0o440 })
    const fields: Record<string, string> = { 'metadata.name': name, 'spec.nodeName': `host-${at}` }
    const env: Record<string, string> = {}
    for (const { name: variable, value, valueFrom } of container.env) {
      env[variable] = value?.replace(/\$\((\w+)\)/, (_all, other: string) => env[other] ?? '') ??
        fields[valueFrom?.fieldRef.fieldPath ?? ''] ?? ''
    }
    let process: ReturnType<typeof start>
    const passes = (probe: 'livenessProbe' | 'readinessProbe') =>
      waitFor(
        () => {
          if (process.child.exitCode !== null) throw new Error(process.stderr)
          return isUp(container[probe].httpGet.path)
        },
        `the ${probe} of ${name}`,
        READY_MS
      )
    return {
      passes,
      start: () => process = start(container.args, env),
      stop: async () => t.is((await process.end('SIGTERM')).status, 0, process.stderr)
    }
  }))
  const startAll = async (): Promise<void> => {
    for (const pod of pods) {
      pod.start()
      // By default, Kubernetes creates a pod only when the one before is ready.
      await pod.passes(spec.podManagementPolicy === 'Parallel' ? 'livenessProbe' : 'readinessProbe')
    }
    for (const pod of pods) await pod.passes('readinessProbe')
  }
  await startAll()
  const client = await clientOf(t, 'shop', { servers: url, user: 'node', pass: 'hidden' })
  const offers = client.cache('offers')
  await offers.putMany(RECORDS)
  for (const pod of pods.toReversed()) {
    await pod.stop()
    pod.start()
    await pod.passes('readinessProbe')
  }
  await Promise.all(pods.map(pod => pod.stop()))
  await startAll()
  const found = await offers.getMany(RECORDS.map(([key]) => key), { timeoutMs: 60_000 })
  t.deepEqual(found, RECORDS.map(([, fields]) => fields))
})

test.serial('the services of the compose file become healthy, and serve (SPEC U10)', async t => {
  t.timeout(2 * READY_MS)
  const text = readFileSync(join(checkout, 'deploy/compose.yaml'), 'utf8')
  const { services } = parse(text, { merge: true }) as { services: Record<string, ComposeService> }
  const { url } = await newServer(t, '')
  const nodes = Object.entries(services).filter(([name]) => name !== 'nats')
  t.is(nodes.length, 3)
  await Promise.all(nodes.map(async ([name, { command, environment, volumes, healthcheck }]) => {
    const { local, isUp, start } = await standIn(t, [volumes[0].split(':')[1] as string])
    start(command, environment, [
      `MILLPOND_NATS_SERVERS=${
        environment['MILLPOND_NATS_SERVERS']?.replace('nats://nats:4222', url)
      }`
    ])
    await waitFor(() => isUp('/readyz'), `${name} to be ready`, READY_MS)
    outputOfProgram(healthcheck.test.slice(1).map(local), checkout)
  }))
  const cache = (await clientOf(t, 'millpond', { servers: url })).cache('default')
  await cache.putMany(RECORDS)
  t.deepEqual(await cache.get('k7'), { n: 7 })
})
