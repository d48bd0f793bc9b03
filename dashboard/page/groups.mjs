/** Consumer groups: how far each is behind, and one of them with its members and its history. */
import { Chart } from './chart.mjs'
import { address, use } from './data.mjs'
import { Steering } from './group-actions.mjs'
import { Letters } from './letters.mjs'
import { ago, Badge, Bar, Card, count, counted, duration, Failure, html, Note, roughly, Table,
  Tile } from './parts.mjs'

/** Points that are further apart have a time without a viewer between them. */
const GAP_MS = 120_000
/** While writers run, something always waits. */
const KEEPS_UP_MS = 2000
/** A shorter trend may show no more than a single commit. */
const MIN_TREND_MS = 15_000

function trendOf ({ keysPerSecond, trendMs, lag }) {
  if (keysPerSecond === null || trendMs < MIN_TREND_MS) return '–'
  const keys = Math.round(keysPerSecond)
  if (keys === 0 || lag.ageMs < KEEPS_UP_MS) return 'steady'
  return `${keys > 0 ? '▲' : '▼'} ${count(Math.abs(keys))}/s`
}

function catchUpOf ({ catchUpMs, trendMs, lag, pausedShards, members }) {
  if (lag.keys === 0) return 'caught up'
  if (pausedShards > 0) return 'paused'
  if (lag.ageMs < KEEPS_UP_MS) return 'keeps up'
  if (trendMs < MIN_TREND_MS) return 'measuring…'
  if (catchUpMs !== null) return `about ${roughly(catchUpMs)}`
  return members?.length === 0 ? 'nobody reads' : 'not at this pace'
}

function State ({ group: { pausedShards, members }, shards }) {
  if (pausedShards > 0) {
    return html`<${Badge} tone="warning">${pausedShards < shards ? 'partly paused' : 'paused'}<//>`
  }
  const present = members?.filter(it => !it.isAway).length
  if (present > 0) return html`<${Badge} tone="good">${present} member${present > 1 && 's'}<//>`
  return html`<${Badge}>${members === null ? 'members unknown' : 'no members'}<//>`
}

/** Says why the groups of a cache are not all listed. */
function Unlisted ({ overview, cache: { name, consumers } }) {
  if (!overview.readsLag) return html`<${Note}>${name}: this node runs with --lag-every 0.<//>`
  if (consumers === undefined) {
    return html`<${Note}>The groups of ${name} are unknown until all its shards can be reached.<//>`
  }
  if (consumers.failure !== undefined) {
    return html`<${Failure} of="The groups of ${name} are unknown: ${consumers.failure}" />`
  }
  if (consumers.value === undefined) return html`<${Note}>Reading the groups of ${name}…<//>`
  const { unlisted } = consumers.value
  return unlisted > 0 &&
    html`<${Note}>${count(unlisted)} more groups of ${name} are less far behind.<//>`
}

export function GroupTable ({ overview, overview: { caches } }) {
  const rows = caches.flatMap(({ name: cache, shards, consumers }) =>
    (consumers?.value?.groups ?? []).map(group => [
      html`<a href=${address('groups', { cache, group: group.name })}>${group.name}</a>`,
      cache,
      html`<${State} group=${group} shards=${shards} />`,
      count(group.lag.keys),
      duration(group.lag.ageMs),
      trendOf(group),
      catchUpOf(group),
      count(group.lag.deletes),
      html`<small>${ago(consumers.ageMs)}</small>`
    ])
  )
  const isKnown = caches.every(({ consumers }) => consumers?.value !== undefined)
  return html`<${Table} label="Table of consumer groups" rows=${rows}
    empty=${isKnown && 'There are no consumer groups.'}
    heads=${['Group', 'Cache', 'State', 'Keys waiting#', 'Oldest#', 'Trend#', 'Catches up in#',
      'Tombstones held#', 'Counted#']} />${
      caches.map(cache => html`<${Unlisted} overview=${overview} cache=${cache} />`)
    }`
}

function Group ({ rights, cache, group }) {
  const { name, lag, members } = group
  const { value: points = [] } = use('lag', { cache: cache.name, group: name })
  const chart = (
    title,
    at,
    format
  ) => html`<${Card} title=${title}><${Chart} label=${title} points=${points} format=${format}
      timeOf=${it => it[0]} gapMs=${GAP_MS} lines=${[[name, it => it[at]]]} /><//>`
  const seats = (members ?? []).map(it => [
    it.name,
    html`<${Badge} tone=${it.isAway ? 'warning' : 'good'}>${it.isAway ? 'away' : 'active'}<//>`,
    html`<${Bar} share=${it.shards / cache.shards} label="of all shards" /> ${count(it.shards)}`
  ])
  return html`<div class="tools"><h2>${name}</h2><${State} group=${group} shards=${cache.shards} />
      <${Note}>in ${cache.name}, counted ${ago(cache.consumers.ageMs)}<//></div>
    <dl class="tiles">
      <${Tile} label="Keys waiting" value=${count(lag.keys)} note="in ${
        counted(lag.shards, 'shard')
      }" />
      <${Tile} label="Oldest" value=${duration(lag.ageMs)} note="unread write" />
      <${Tile} label="Trend" value=${trendOf(group)} note="over the last minute" />
      <${Tile} label="Catches up in" value=${catchUpOf(group)} note="by that trend" />
      <${Tile} label="Tombstones held" value=${count(lag.deletes)} note="deletes it has not read" />
    </dl>
    <div class="columns">
      ${chart('Lag in keys', 1, count)}${chart('Age of the oldest unread write', 2, duration)}
      <${Card} title="Members"><${Table} label="Table of members" rows=${seats}
        heads=${['Member', 'State', 'Shards assigned']}
        empty=${
          members === null
            ? 'The coordinator does not answer.'
            : 'No consumer is running.'
        } /><//>
      <${Steering} rights=${rights} cache=${cache.name} group=${group} />
    </div>
    <${Letters} rights=${rights} cache=${cache.name} group=${name} />`
}

export function Groups ({ overview, rights, cache: cacheName, group: name }) {
  if (name === undefined) {
    return html`<${Card} title="Consumer groups"><${GroupTable} overview=${overview} />
      <${Note}>A tombstone is kept until each group has read its delete, or it is too old.<//><//>`
  }
  const cache = overview.caches.find(it => it.name === cacheName)
  const group = cache?.consumers?.value?.groups.find(it => it.name === name)
  if (group) {
    return html`<${Group} rights=${rights} cache=${cache} group=${group} />`
  }
  return html`<${Card} title=${name}>${
    cache && !cache.consumers?.value
      ? html`<${Unlisted} overview=${overview} cache=${cache} />`
      : html`<${Note}>There is no such consumer group.<//>`
  }<//>`
}
