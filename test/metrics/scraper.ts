import { pdMetrics } from '../../src/http/pd-pages.js'
import type { Cluster } from '../pd/cluster-kit.js'
import { opsFile, testRules } from './promtool.js'
import { isLong } from '../long.js'

/** As in ops/prometheus.yml. */
const intervalSeconds = 5

export const metricsIn = (text: string): ReadonlySet<string> => new Set(text.match(/\bkarst_\w+/g))

/** Scrapes the nodes of a simulated cluster in virtual time; promtool then evaluates ops/alerts.yml and queries over what it saw. */
export class Scraper {
  readonly #series = new Map<string, number[]>()
  readonly #byNode = new Map<string, Map<string, number[]>>()
  readonly #checks: object[] = []
  #scrapes = 0
  #checkedSeconds = 0

  /** @param wanted  names of the metrics to keep */
  constructor(
    readonly cluster: Cluster,
    readonly wanted: ReadonlySet<string>,
  ) {
    this.#scrape()
  }

  get #seconds(): number {
    return (this.#scrapes - 1) * intervalSeconds
  }

  #scrape(): void {
    const { members, stores, storeIds, figures, memberFigures, scheduler } = this.cluster
    for (const [name, node] of members)
      this.#keep(`node="${name}"`, { ...memberFigures.get(name)!(), ...pdMetrics(node) })
    for (const name of stores.keys()) this.#keep(`node="${name}",store="${storeIds.get(name)}"`, figures.get(name)!())
    this.#scrapes++
    scheduler.after(intervalSeconds * 1_000, () => {
      this.#scrape()
    })
  }

  #keep(nodeLabels: string, figures: Readonly<Record<string, number>>): void {
    const ofNode = this.#byNode.get(nodeLabels) ?? new Map<string, number[]>()
    this.#byNode.set(nodeLabels, ofNode)
    for (const key of Object.keys(figures)) {
      if (!ofNode.has(key)) ofNode.set(key, this.#begin(nodeLabels, key))
      ofNode.get(key)![this.#scrapes] = figures[key]!
    }
  }

  #begin(nodeLabels: string, key: string): number[] {
    const [name, labels = '}'] = key.split('{')
    const values: number[] = []
    if (this.wanted.has(`karst_${name}`)) this.#series.set(`karst_${name}{${nodeLabels},${labels}`, values)
    return values
  }

  /** Waits out an alert's `for` period. Only `npm run test:long` simulates it; otherwise the last scrape is repeated. */
  async hold(ms: number): Promise<void> {
    if (isLong) {
      await this.cluster.sleep(ms)
      return
    }
    for (let left = ms; left > 0; left -= intervalSeconds * 1_000, this.#scrapes++)
      for (const values of this.#series.values()) if (values.length === this.#scrapes) values.push(values.at(-1)!)
  }

  /** These alarms fire now, and no other has fired since the last expectation. @param alarms  `StoreDown store-3`, `PdMemberDown` */
  expect(...alarms: readonly string[]): void {
    this.expectNow(...alarms)
    this.#check(`count_over_time(ALERTS{alertstate="firing"}[${this.#seconds - this.#checkedSeconds}s])`, alarms)
    this.#checkedSeconds = this.#seconds
  }

  /** Exactly these alarms fire now. */
  expectNow(...alarms: readonly string[]): void {
    this.#check('ALERTS{alertstate="firing"}', alarms)
  }

  #check(alerts: string, alarms: readonly string[]): void {
    const samples = alarms
      .map(alarm => alarm.split(' '))
      .map(([name, store]) => ({
        labels: `{alertname="Karst${name}"${store === undefined ? '' : `,store="${this.cluster.storeIds.get(store)}"`}}`,
        value: 1,
      }))
    this.#checks.push({
      expr: `group by (alertname, store) (${alerts})`,
      eval_time: `${this.#seconds}s`,
      exp_samples: samples,
    })
  }

  /** @returns the expectations that were not met; '': none */
  verdict(): string {
    const interval = `${intervalSeconds}s`
    const input = [...this.#series].map(([series, values]) => ({
      series,
      values: Array.from({ length: this.#scrapes }, (_, at) => values[at]?.toFixed(3) ?? 'stale').join(' '),
    }))
    return testRules({
      rule_files: [opsFile('alerts.yml')],
      evaluation_interval: interval,
      tests: [{ interval, input_series: input, promql_expr_test: this.#checks }],
    })
  }
}
