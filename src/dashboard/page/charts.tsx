import { useState } from 'preact/hooks'
import type uPlot from 'uplot'
import type { Series, SeriesName } from '../api.js'
import { countText, durationText } from '../format.js'
import { useApi } from './data.js'
import { clockText, Panel, Swatch, usePage } from './parts.js'
import { axisOf, inkOf, timeAxisOf, usePlot } from './plot.js'

const help =
  'A request fails if the store returns an error, including a lock or a write conflict; every retry counts. Requests that ' +
  'reach no store are not counted. Latency is that of successful requests, measured in the stores and PD. Over long ' +
  'periods each point shows the highest reading. The PD leader keeps one hour of history; for more, scrape /metrics with Prometheus.'

/** The colours of the chart lines. They differ from those of the first stores. */
const colours = ['#0e9fb3', '#e8743b']

interface Unit {
  readonly format: (value: number | null) => string
  readonly scale: uPlot.Scale
  readonly axis?: uPlot.Axis
}

const rate: Unit = { format: countText, scale: { range: (_plot, _min, max) => [0, 1.1 * (max || 1)] } }
const decades = [0.001, 0.01, 0.1, 1, 10, 100, 1_000, 10_000, 100_000]
/** Latency uses a logarithmic axis, because one stall would otherwise flatten all other values. */
const latency: Unit = {
  format: durationText,
  scale: {
    distr: 3,
    range: (_plot, min, max) => [decades.findLast(ms => ms <= min) ?? 0.1, decades.find(ms => ms > (max || 1))!],
  },
  axis: {
    splits: (_plot, _axis, min, max) => decades.filter(ms => ms >= min && ms <= max),
    filter: (_plot, splits) => splits,
  },
}

interface ChartProps {
  readonly title: string
  readonly series: Series
  readonly lines: readonly (readonly [SeriesName, string])[]
  readonly unit: Unit
}

function Chart({ title, series, lines, unit: { format, scale, axis } }: ChartProps) {
  const { latest } = usePage().overview
  const [pointed, setPointed] = useState<number | undefined>(undefined)
  const { holder } = usePlot(
    series,
    (_latest, isDark) => ({
      height: 140,
      padding: [8, 26, 0, 0],
      legend: { show: false },
      cursor: { y: false, sync: { key: 'time' }, drag: { x: false } },
      scales: { x: { range: (_plot, min, max) => [Math.min(min, max - 60_000), max] }, y: scale },
      axes: [
        timeAxisOf(isDark),
        {
          ...axisOf(isDark),
          ...axis,
          size: 54,
          grid: { stroke: inkOf(isDark).line, width: 1 },
          values: (_plot, splits) => splits.map(format),
        },
      ],
      series: [
        {},
        ...colours
          .slice(0, lines.length)
          .map(stroke => ({ stroke, fill: `${stroke}18`, width: 1.5, points: { show: true, size: 2, fill: stroke } })),
      ],
      hooks: {
        setCursor: [
          ({ cursor }) => {
            setPointed(cursor.idx ?? undefined)
          },
        ],
      },
    }),
    shown => [[...shown.atMs], ...lines.map(([name]) => [...shown[name]])],
  )
  // Without a pointer on the chart, show the latest reading. The last point of a long period is a peak, not the current value.
  const valueOf = (name: SeriesName) => (pointed === undefined ? latest[name] : series[name][pointed])
  const pointedMs = series.atMs[pointed ?? -1]
  return (
    <figure>
      <figcaption>
        <h3>
          {title} {pointedMs !== undefined && <span class="muted">at {clockText(pointedMs)}</span>}
        </h3>
        {lines.map(([name, label], at) => (
          <span>
            <Swatch colour={colours[at]!} />
            {label} <b id={name}>{format(valueOf(name) ?? null)}</b>
          </span>
        ))}
      </figcaption>
      <div ref={holder} class="plot" />
    </figure>
  )
}

export function Charts() {
  const { overview, seconds } = usePage()
  const { value: series } = useApi('series', { seconds }, Math.floor(overview.atMs / (4 * seconds)))
  return (
    <Panel id="latency" title="Requests and latency" help={help}>
      {series && (
        <div class="charts">
          <Chart
            title="Reads per second"
            series={series}
            lines={[
              ['readsOk', 'successful'],
              ['readsFailed', 'failed'],
            ]}
            unit={rate}
          />
          <Chart
            title="Writes per second"
            series={series}
            lines={[
              ['writesOk', 'successful'],
              ['writesFailed', 'failed'],
            ]}
            unit={rate}
          />
          <Chart
            title="Read latency"
            series={series}
            lines={[
              ['readOkP50', 'p50'],
              ['readOkP99', 'p99'],
            ]}
            unit={latency}
          />
          <Chart
            title="Write latency"
            series={series}
            lines={[
              ['writeOkP50', 'p50'],
              ['writeOkP99', 'p99'],
            ]}
            unit={latency}
          />
          <Chart
            title="Timestamps (TSO)"
            series={series}
            lines={[
              ['tsoP50', 'p50'],
              ['tsoP99', 'p99'],
            ]}
            unit={latency}
          />
          <Chart
            title="Coprocessor requests per second"
            series={series}
            unit={rate}
            lines={[
              ['coprocessorOk', 'successful'],
              ['coprocessorFailed', 'failed'],
            ]}
          />
          <Chart
            title="Coprocessor rows per second"
            series={series}
            lines={[['coprocessorRows', 'scanned']]}
            unit={rate}
          />
          <Chart
            title="Coprocessor workers"
            series={series}
            lines={[['coprocessorThreads', 'busy threads']]}
            unit={rate}
          />
        </div>
      )}
    </Panel>
  )
}
