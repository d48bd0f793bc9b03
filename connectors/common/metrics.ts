import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { textOfCounts } from '../../node/observe/metrics.js'

/** The counts that are gauges. All others only grow. */
const CURRENT: ReadonlySet<string> = new Set(['waiting', 'inFlight', 'openMarks'])

/**
 * Formats the counts of connectors in Prometheus' text format. For `{ prices: sink }`, the count
 * `written` becomes `millpond_connector_written_total{connector="prices"}`. `waiting`, `inFlight`
 * and `openMarks` are gauges.
 * @throws TypeError
 */
export function connectorMetrics (
  connectors: Readonly<Record<string, { readonly counts: object }>>
): Promise<string> {
  const refuse = (given: unknown): never => {
    throw new TypeError(
      `connectorMetrics takes an object of connectors by name, got ${describe(given)}`
    )
  }
  if (!isPlainObject(connectors)) refuse(connectors)
  return textOfCounts(
    Object.entries(connectors).flatMap(([connector, given]) =>
      Object.entries((given as typeof given | null)?.counts ?? refuse(given))
        .map(([count, value]) => ({
          name: `millpond_connector_${count.replace(/[A-Z]/g, '_$&').toLowerCase()}`,
          isGauge: CURRENT.has(count),
          connector,
          value: Number(value)
        }))
    )
  )
}
