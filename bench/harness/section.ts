/** The report of every scenario: a table for people, and what `--markdown` and `--json` ask for. */
import { lstatSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import CliTable from 'cli-table3'
import type { Bench } from './bench.js'
import { describe } from './machine.js'

export interface Table {
  readonly heads: readonly string[]
  readonly rows: readonly (readonly string[])[]
}

export interface Section extends Table {
  /** Further tables. */
  readonly more?: readonly Table[]
  /** What a reader must know beside the table. */
  readonly notes: readonly string[]
  /** For `--json`. */
  readonly figures: object
  /** false: the command exits with 1. */
  readonly isMet?: boolean
}

/** A figure that was not measured is a dash. */
export const fixed = (value: number | undefined, digits = 0): string =>
  value === undefined || Number.isNaN(value)
    ? '–'
    : value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })
export const percent = (share: number, digits = 0): string => `${(100 * share).toFixed(digits)}%`
export const rangeOf = (values: readonly number[]): string =>
  `${fixed(Math.min(...values))}–${fixed(Math.max(...values))}`

/** The cells of a row by their heads. A number is rounded. */
export type Cells = Readonly<Record<string, string | number>>

export const latencyCells = ({ p50, p99 }: { readonly p50: number; readonly p99: number }, digits = 2): Cells => ({
  'p50 ms': fixed(p50, digits),
  'p99 ms': fixed(p99, digits),
})

/** A row may leave cells out. */
export function tableOf(rows: readonly Cells[]): Table {
  const heads = [...new Set(rows.flatMap(row => Object.keys(row)))]
  const textOf = (cell: string | number = ''): string => (typeof cell === 'number' ? fixed(cell) : cell)
  return { heads, rows: rows.map(row => heads.map(head => textOf(row[head]))) }
}

/** Columns of words are aligned left, and those of figures right. */
const hasWords = ({ rows }: Table, column: number): boolean =>
  rows.some(row => /^[a-z]|[a-z]{5}/i.test(row[column] ?? ''))

const borders = ['top', 'bottom'].flatMap(edge => [edge, `${edge}-mid`, `${edge}-left`, `${edge}-right`])
const noLines = Object.fromEntries(
  [...borders, 'left', 'left-mid', 'mid', 'mid-mid', 'right', 'right-mid'].map(name => [name, '']),
)

/** Borderless, as the other commands print. */
export function asTable(table: Table): string {
  const printed = new CliTable({
    head: [...table.heads],
    chars: { ...noLines, middle: '  ' },
    style: { 'padding-left': 0, 'padding-right': 0, head: [], border: [] },
    colAligns: table.heads.map((_, at) => (hasWords(table, at) ? 'left' : 'right')),
  })
  for (const row of table.rows) printed.push([...row])
  return printed.toString().replace(/ +$/gm, '')
}

export function markdownTable(table: Table): string {
  const aligns = table.heads.map((_, at) => (hasWords(table, at) ? '---' : '---:'))
  return [table.heads, aligns, ...table.rows].map(cells => `| ${cells.join(' | ').replaceAll('\n', ' ')} |`).join('\n')
}

export function printSection(bench: Bench, section: Section): void {
  const tables = [section, ...(section.more ?? [])].filter(({ rows }) => rows.length > 0)
  const notes = [...section.notes, ...bench.caveats]
  const list = notes.map(note => `- ${note}\n`).join('')
  const facts = describe(bench.machine())
  if (tables.length > 0) bench.print(tables.map(asTable).join('\n\n'))
  bench.print(list + facts)
  if (bench.options.markdown)
    bench.print(`\n${[`### ${facts}`, `    ${bench.command}`, ...tables.map(markdownTable), list].join('\n\n')}`)
  saveFigures(bench, { notes, ...section.figures })
  if (section.isMet === false) process.exitCode = 1
}

/** Replaces the file of `--json`, if there is one. A benchmark that is killed meanwhile leaves the earlier file whole. */
export function saveFigures({ command, options, machine, caveats }: Bench, figures: object): void {
  const { json } = options
  if (json === undefined) return
  const common = { command, facts: describe(machine()), machine: machine(), options, caveats: [...caveats] }
  mkdirSync(resolve(json, '..'), { recursive: true })
  // A rename would replace a link or a device, such as /dev/stdout.
  const isReplaced = lstatSync(json, { throwIfNoEntry: false })?.isFile() === true
  writeFileSync(isReplaced ? `${json}.new` : json, `${JSON.stringify({ ...common, ...figures }, undefined, 1)}\n`)
  if (isReplaced) renameSync(`${json}.new`, json)
}
