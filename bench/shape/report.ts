/** The table of `karst bench shape`. */
import type { Section } from '../harness/section.js'
import { mib, missesOf, type Cost, type RowResult, type Shape } from './bounds.js'
import { regionBytes, scale } from './scale.js'

const columns: readonly (readonly [head: string, cell: (cost: Cost) => string])[] = [
  ['Read, MiB', cost => mib(cost.readBytes)],
  ['Written, MiB', cost => mib(cost.writtenBytes)],
  ['Tables written', cost => String(cost.tablesWritten)],
  ['Peak extra disk, MiB', cost => mib(cost.extraDiskBytes)],
  ['CPU, s', cost => cost.cpuSeconds.toFixed(2)],
  ['Longest stall, ms', cost => cost.stallMs.toFixed(0)],
]

export const count = (value: number): string => Math.round(value).toLocaleString('en')

export const shapeText = ({ bytes, files, levels, regions }: Shape): string =>
  `${count(bytes / 2 ** 20)} MiB in ${count(files)} files, ${levels} ${levels === 1 ? 'level' : 'levels'} and ` +
  `${count(regions)} regions`

export function sectionOf(results: readonly RowResult[]): Section {
  const judged = results.map(result => ({ ...result, misses: missesOf(result) }))
  const shapes = (label: string, result: RowResult | undefined): string[] =>
    result === undefined ? [] : [`${label}: ${shapeText(result.tenth.shape)} → ${shapeText(result.full.shape)}.`]
  return {
    heads: ['Row', ...columns.map(([head]) => head), 'Bounds'],
    rows: judged.map(({ name, tenth, full, misses }) => [
      name,
      ...columns.map(([, cell]) => [tenth, full].map(({ cost }) => (cost ? cell(cost) : '-')).join(' → ')),
      misses.length === 0 ? 'met' : tenth.cost && full.cost ? 'MISSED' : 'INVALID',
    ]),
    notes: [
      `Each cell is a tenth of the size → the full size. Sizes are divided by ${scale}: a region has ${mib(regionBytes)} MiB.`,
      ...shapes(
        'Before `import`',
        results.find(({ name }) => name === 'import'),
      ),
      ...shapes(
        'With all levels',
        results.find(({ name }) => name !== 'import'),
      ),
      ...judged.flatMap(({ name, misses }) => misses.map(miss => `${name}: ${miss}.`)),
    ],
    figures: { scale, regionBytes, rows: judged },
  }
}
