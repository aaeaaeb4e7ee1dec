import type { Metric } from 'prom-client'
import { metricHelp } from './metric-help.js'

/**
 * Plain figures by the name of their series, without `karst_`. A name may carry labels: `x_total{kind="a"}`. `_total` makes a counter;
 * `_seconds_bucket`, `_seconds_sum` and `_seconds_count` a histogram; the label `quantile` a summary.
 */
export type Figures = Readonly<Record<string, number>>
export type SeriesLabels = Readonly<Record<string, string>>

interface Family {
  readonly name: string
  readonly help: string
  readonly type: string
  readonly values: { readonly metricName: string; readonly labels: SeriesLabels; readonly value: number }[]
}

const seriesPattern = /^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})?$/

function familiesOf(figures: Figures): Iterable<Family> {
  const families = new Map<string, Family>()
  for (const [key, value] of Object.entries(figures)) {
    const [, series, labelText = ''] = seriesPattern.exec(key) ?? []
    if (series === undefined || !Number.isFinite(value)) continue
    const labels = Object.fromEntries([...labelText.matchAll(/(\w+)="([^"]*)"/g)].map(([, label = '', text = '']) => [label, text]))
    const name = series.replace(/(?<=_seconds)_(bucket|sum|count)$/, '')
    const type = name !== series ? 'histogram' : name.endsWith('_total') ? 'counter' : 'quantile' in labels ? 'summary' : 'gauge'
    const family = families.get(name) ?? { name: `karst_${name}`, help: metricHelp(name) ?? 'Not described yet.', type, values: [] }
    family.values.push({ metricName: `karst_${series}`, labels, value })
    families.set(name, family)
  }
  return families.values()
}

/**
 * Prometheus' text format. The registry lives for one scrape, so a figure that is told no more is gone; prom-client is loaded at the first
 * one, because a start is shorter without it.
 * @param labels  on every line
 */
export async function exposition(figures: Figures, labels: SeriesLabels): Promise<string> {
  const registry = new (await import('prom-client')).default.Registry()
  registry.setDefaultLabels(labels)
  // Its own histograms take single observations only. It registers what it aggregates from workers in the same way.
  for (const family of familiesOf(figures)) registry.registerMetric({ ...family, get: () => family } as unknown as Metric)
  return await registry.metrics()
}
