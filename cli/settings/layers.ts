import { isPlainObject } from '../../engine/checks/plain.js'
import { canCombine, LOGIN_SECRETS } from '../../replication/transport/nats/credentials.js'
import { withoutLogin } from '../../replication/transport/nats/nats-options.js'

export type SettingTree = Record<string, unknown>

export interface GivenSetting {
  readonly path: readonly string[]
  readonly value: unknown
  /** The name of the file, variable or flag, for messages. */
  readonly source: string
}

export const BY_DEFAULT = 'default'

/**
 * Flattens a tree into one setting per leaf. An empty object is a leaf, so `tls: {}` and a cache
 * without settings count.
 */
export function settingsIn (
  value: unknown,
  source: string,
  path: readonly string[] = []
): GivenSetting[] {
  if (value === undefined) return []
  if (!isPlainObject(value) || (path.length > 0 && Object.keys(value).length === 0)) {
    return [{ path, value, source }]
  }
  return Object.entries(value).flatMap(([name, part]) => settingsIn(part, source, [...path, name]))
}

export function isAt (
  { path }: Pick<GivenSetting, 'path'>,
  ...beginning: readonly string[]
): boolean {
  return beginning.every((name, i) => path[i] === name)
}

/**
 * Merges layers, with later ones winning. A later login method replaces an earlier one, unless the
 * two can be combined.
 */
export function overlaid (
  ...layers: ReadonlyArray<readonly GivenSetting[]>
): readonly GivenSetting[] {
  return layers.reduce((below, layer) => {
    const replaced = LOGIN_SECRETS.filter(name => layer.some(it => isAt(it, 'nats', name)))
      .flatMap(secret => [
        ...LOGIN_SECRETS.filter(other => !canCombine(secret, other)),
        ...secret.startsWith('pass') ? [] : ['user']
      ])
    const stays = (it: GivenSetting): boolean =>
      !replaced.some(name => isAt(it, 'nats', name)) &&
      !layer.some(later => later.path.length === it.path.length && isAt(it, ...later.path))
    return [...below.filter(stays), ...layer]
  }, [])
}

export function treeOf (settings: readonly GivenSetting[]): SettingTree {
  const tree: SettingTree = {}
  // Plain assignment would mishandle a setting named __proto__, which is rejected by name later.
  const set = (at: SettingTree, name: string, value: unknown) =>
    Object.defineProperty(at, name, { value, enumerable: true, writable: true })
  const within = (at: SettingTree, name: string): SettingTree => {
    if (!Object.hasOwn(at, name) || !isPlainObject(at[name])) set(at, name, {})
    return at[name] as SettingTree
  }
  for (const { path, value } of settings) {
    if (isPlainObject(value)) path.reduce(within, tree)
    else set(path.slice(0, -1).reduce(within, tree), path.at(-1) as string, value)
  }
  return tree
}

/** Names a setting in a message: by its flag, or by its path and source. */
export function nameOfSetting ({ path, source }: GivenSetting): string {
  return source.startsWith('--') ? source : `${path.join('.')} of ${source}`
}

/** Returns the value with secrets hidden. */
export function shownValue ({ path, value }: GivenSetting): unknown {
  if (typeof value === 'function') return '(a function)'
  if (isAt({ path }, 'dashboard', 'adminToken')) return '(hidden)'
  if (path[0] !== 'nats') return value
  if (path[1] === 'pass' || path[1] === 'token') return '(hidden)'
  return path[1] === 'servers' ? withoutLogin([value].flat().join()) : value
}
