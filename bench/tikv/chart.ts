/** The SVG of `karst bench --vs tikv`: a panel of bars for each figure, and the scale-out curve below them. */
import { figureNames, type FigureName, type Outcome } from './table.js'

/** A workload's throughput at each cluster size, over that of the smallest. */
export interface Curve {
  readonly title: string
  /** The share of a core that each store had. Absent without a limit. */
  readonly cpuShare?: number | undefined
  readonly isSimulated?: boolean
  readonly points: readonly { readonly stores: number; readonly ratio: number }[]
}

export interface ChartData {
  /** The peer and the machine. */
  readonly subject: string
  readonly outcomes: readonly Outcome[]
  readonly curves: readonly Curve[]
}

const width = 900
const margin = 20
const labelWidth = 220
const panelWidth = (width - 2 * margin - labelWidth) / figureNames.length
/** Beside the longest bar, for its number. */
const valueWidth = 50
const barsTop = 108
const rowHeight = 22
const sizeLabelWidth = 60
const plot = { left: margin + labelWidth, width: 400, top: 44, height: 200, bottom: 50 }
const labelHeight = 16

const colors = {
  better: '#0b6fb8',
  worse: '#d1600a',
  unclear: '#8c959f',
  text: '#1f2328',
  muted: '#59636e',
  grid: '#e4e8ec',
}
const curveColors = ['#0b6fb8', '#1a7f37', '#8250df']
const panelTitles: Readonly<Record<FigureName, string>> = {
  perSecond: 'Throughput',
  p99: 'p99 latency',
  serverCpuUs: 'CPU per operation',
  serverMib: 'Memory',
}

type Attributes = Readonly<Record<string, string | number>>

const escapeXml = (text: string): string => text.replace(/[&<>"']/g, char => `&#${char.charCodeAt(0)};`)

function element(name: string, attributes: Attributes, content = ''): string {
  const pairs = Object.entries(attributes).map(
    ([key, value]) => ` ${key}="${typeof value === 'number' ? Number(value.toFixed(1)) : escapeXml(value)}"`,
  )
  return `<${name}${pairs.join('')}>${content}</${name}>`
}

const text = (x: number, y: number, words: string, more: Attributes = {}): string =>
  element('text', { x, y, ...more }, escapeXml(words))
const line = (x1: number, y1: number, x2: number, y2: number, stroke: string, more: Attributes = {}): string =>
  element('line', { x1, y1, x2, y2, stroke, ...more })

const heading = { 'font-size': 15, 'font-weight': 600 }
const muted = { fill: colors.muted }
const dashed = { 'stroke-dasharray': '3 3' }

export function drawChart({ subject, outcomes, curves }: ChartData): string {
  const barsBottom = outcomes.length === 0 ? margin / 2 : barsTop + rowHeight * outcomes.length + margin
  const height = barsBottom + (curves.length === 0 ? 0 : plot.top + plot.height + plot.bottom)
  const title = outcomes.length === 0 ? 'Scale-out of karst' : `karst ÷ ${subject}`
  const parts = [
    element('title', {}, escapeXml(title)),
    element('rect', { width, height, fill: '#fff' }),
    ...(outcomes.length === 0 ? [] : drawRatios(title, outcomes)),
    ...(curves.length === 0 ? [] : drawCurves(curves, barsBottom)),
  ]
  const root = {
    xmlns: 'http://www.w3.org/2000/svg',
    viewBox: `0 0 ${width} ${height}`,
    width,
    height,
    role: 'img',
    fill: colors.text,
    'font-family': 'Helvetica, Arial, sans-serif',
    'font-size': 12,
  }
  return `${element('svg', root, `\n${parts.join('\n')}\n`)}\n`
}

const drawRatios = (title: string, outcomes: readonly Outcome[]): string[] => [
  text(margin, 28, title, heading),
  text(
    margin,
    48,
    'Blue: karst is better. Orange: TiKV is better. Grey: the 95% interval includes the dashed line, where they are equal.',
    muted,
  ),
  ...outcomes.map((outcome, row) =>
    text(margin, barsTop + rowHeight * row + 15, `${outcome.title}, ${outcome.inFlight} in flight`),
  ),
  ...figureNames.flatMap((name, at) => drawPanel(name, outcomes, margin + labelWidth + panelWidth * at)),
]

function drawPanel(name: FigureName, outcomes: readonly Outcome[], left: number): string[] {
  const ratios = outcomes.map(outcome => outcome[name].ratio)
  const scale = (panelWidth - valueWidth) / Math.max(1, ...ratios.map(ratio => ratio.median))
  const isHigherBetter = name === 'perSecond'
  const bars = ratios.flatMap(({ median, low, high }, row) => {
    const fill = low <= 1 && high >= 1 ? colors.unclear : median > 1 === isHigherBetter ? colors.better : colors.worse
    const y = barsTop + rowHeight * row
    return [
      element('rect', { x: left, y: y + 4, width: scale * median, height: rowHeight - 8, fill }),
      text(left + scale * Math.max(1, median) + 5, y + 15, median.toFixed(2)),
    ]
  })
  return [
    text(left, barsTop - 26, panelTitles[name], { 'font-weight': 600 }),
    text(left, barsTop - 10, `${isHigherBetter ? 'higher' : 'lower'} is better`, muted),
    ...bars,
    line(left + scale, barsTop, left + scale, barsTop + rowHeight * outcomes.length, colors.text, dashed),
  ]
}

function drawCurves(curves: readonly Curve[], top: number): string[] {
  const points = curves.flatMap(curve => curve.points)
  const sizes = [...new Set(points.map(point => point.stores))]
  const smallest = Math.min(...sizes)
  const largest = Math.max(...sizes)
  const ratioMax = Math.ceil(Math.max(largest / smallest, ...points.map(point => point.ratio)))
  const x = (stores: number): number => plot.left + (plot.width * stores) / largest
  const y = (ratio: number): number => top + plot.top + plot.height * (1 - ratio / ratioMax)
  const ticks = Array.from({ length: 5 }, (_, at) => (at * ratioMax) / 4)
  const labelled: number[] = []
  for (const stores of sizes.toSorted((left, right) => left - right))
    if (x(stores) - x(labelled.at(-1) ?? -Infinity) >= sizeLabelWidth) labelled.push(stores)
  const ends = [
    { title: 'linear', ratio: largest / smallest, fill: colors.muted },
    ...curves.map((curve, at) => ({
      title: curve.title,
      ratio: curve.points.at(-1)!.ratio,
      fill: curveColors[at % curveColors.length]!,
    })),
  ].sort((left, right) => right.ratio - left.ratio)
  const { cpuShare, isSimulated } = curves[0]!
  const limit = cpuShare === undefined ? '' : `, each store limited to ${cpuShare} of a core`
  let labelY = -Infinity
  return [
    text(
      margin,
      top + 18,
      `${isSimulated ? 'Simulated scale-out' : 'Scale-out'}: karst's throughput ÷ that with ${smallest} stores${limit}`,
      heading,
    ),
    ...ticks.flatMap(tick => [
      line(x(0), y(tick), x(largest), y(tick), colors.grid),
      text(x(0) - 8, y(tick) + 4, `${tick}×`, { ...muted, 'text-anchor': 'end' }),
    ]),
    ...labelled.map(stores => text(x(stores), y(0) + 18, `${stores} stores`, { ...muted, 'text-anchor': 'middle' })),
    line(x(0), y(0), x(largest), y(largest / smallest), colors.muted, dashed),
    ...curves.flatMap((curve, at) => {
      const color = curveColors[at % curveColors.length]!
      const path = curve.points.map(({ stores, ratio }) => `${x(stores).toFixed(1)},${y(ratio).toFixed(1)}`).join(' ')
      return [
        element('polyline', { points: path, fill: 'none', stroke: color, 'stroke-width': 2 }),
        ...curve.points.map(({ stores, ratio }) =>
          element('circle', { cx: x(stores), cy: y(ratio), r: 3.5, fill: color }),
        ),
      ]
    }),
    ...ends.map(({ title, ratio, fill }) => {
      labelY = Math.max(y(ratio) + 4, labelY + labelHeight)
      return text(x(largest) + 10, labelY, `${ratio.toFixed(2)}× ${title}`, { fill })
    }),
  ]
}
