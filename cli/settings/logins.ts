/**
 * A login belongs to the servers that its source names. It must not go to other servers that a
 * later source names: a server receives a token or a password as it is, and can use it elsewhere.
 */
import { LOGIN_SECRETS } from '../../replication/transport/nats/credentials.js'
import { isAt, type GivenSetting } from './layers.js'

type Layer = readonly GivenSetting[]

const LOGIN_PATHS = [...['user', ...LOGIN_SECRETS].map(name => ['nats', name]),
  ...['certFile', 'keyFile'].map(name => ['nats', 'tls', name])]

/** The `host:port` of each server, or undefined if the layer names none. */
function addressesIn (layer: Layer): string[] | undefined {
  const servers = layer.findLast(it => isAt(it, 'nats', 'servers'))
  if (servers === undefined) return undefined
  return [servers.value].flat().join().toLowerCase().split(',')
    .map(server => server.trim().replace(/^\w+:\/\/|\/$/g, ''))
    .filter(address => address !== '')
    .map(address => /:\d+$/.test(address) ? address : `${address}:4222`)
}

/**
 * Removes the login of each layer whose servers do not include all that will be dialled. A layer
 * that names no servers gives its login to any.
 * @param warn is called for each login that is removed
 */
export function withoutForeignLogins (
  layers: readonly Layer[],
  warn: (text: string) => void
): Layer[] {
  const dialled = addressesIn(layers.flat()) ?? []
  return layers.map(layer => {
    const own = addressesIn(layer) ?? dialled
    if (dialled.every(address => own.includes(address))) return layer
    const login = layer.filter(it => LOGIN_PATHS.some(path => isAt(it, ...path)))
    if (login[0] !== undefined) {
      warn(`the login of ${login[0].source} is not sent: it was configured for other servers`)
    }
    return layer.filter(it => !login.includes(it))
  })
}
