/** The SVG of the ratios to TiKV: a panel of bars for each figure. */
import { figureNames, type FigureName, type Outcome } from '../tikv/table.js'

export interface ChartData {
  /** The peer and the machine. */
  readonly subject: string
  readonly outcomes: readonly Outcome[]
}

const width = 900
const margin = 20
const labelWidth = 220
const panelWidth = (width - 2 * margin - labelWidth) / figureNames.length
/** Beside the longest bar, for its number. */
const valueWidth = 50
const barsTop = 108
const rowHeight = 22

const colors = {
  better: '#0b6fb8',
  worse: '#d1600a',
  unclear: '#8c959f',
  text: '#1f2328',
  muted: '#59636e',
}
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

export function drawChart({ subject, outcomes }: ChartData): string {
  const height = barsTop + rowHeight * outcomes.length + margin
  const title = `karst ÷ ${subject}`
  const parts = [
    element('title', {}, escapeXml(title)),
    element('rect', { width, height, fill: '#fff' }),
    ...drawRatios(title, outcomes),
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
