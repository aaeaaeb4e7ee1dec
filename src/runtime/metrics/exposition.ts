import type { Metric } from 'prom-client'
import { metricHelp } from './metric-help.js'

/**
 * Metric values by series name, without `karst_`. A name may have labels: `x_total{kind="a"}`. The name determines the type: `_total` is a
 * counter; `_seconds_bucket`, `_seconds_sum` and `_seconds_count` are a histogram; a `quantile` label makes a summary.
 */
export type MetricValues = Readonly<Record<string, number>>
export type SeriesLabels = Readonly<Record<string, string>>

interface Family {
  readonly name: string
  readonly help: string
  readonly type: string
  readonly values: { readonly metricName: string; readonly labels: SeriesLabels; readonly value: number }[]
}

const seriesPattern = /^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})?$/

function familiesOf(metrics: MetricValues): Iterable<Family> {
  const families = new Map<string, Family>()
  for (const [key, value] of Object.entries(metrics)) {
    const [, series, labelText = ''] = seriesPattern.exec(key) ?? []
    if (series === undefined || !Number.isFinite(value)) continue
    const labels = Object.fromEntries(
      [...labelText.matchAll(/(\w+)="([^"]*)"/g)].map(([, label = '', text = '']) => [label, text]),
    )
    const name = series.replace(/(?<=_seconds)_(bucket|sum|count)$/, '')
    const type =
      name !== series ? 'histogram' : name.endsWith('_total') ? 'counter' : 'quantile' in labels ? 'summary' : 'gauge'
    const family = families.get(name) ?? {
      name: `karst_${name}`,
      help: metricHelp(name) ?? 'Not described yet.',
      type,
      values: [],
    }
    family.values.push({ metricName: `karst_${series}`, labels, value })
    families.set(name, family)
  }
  return families.values()
}

/**
 * Formats metrics in Prometheus' text format. Each scrape has a new registry, so a series that is no longer reported
 * disappears. prom-client is loaded on the first scrape, to keep startup short.
 * @param labels  added to every series
 */
export async function exposition(metrics: MetricValues, labels: SeriesLabels): Promise<string> {
  const registry = new (await import('prom-client')).default.Registry()
  registry.setDefaultLabels(labels)
  // prom-client's histograms accept only single observations, so families are registered directly, as its cluster aggregator does.
  for (const family of familiesOf(metrics))
    registry.registerMetric({ ...family, get: () => family } as unknown as Metric)
  return await registry.metrics()
}
