/** Turns a result into the text between its markers in a page. */
import { BenchError } from '../harness/figures.js'
import { markdownTable } from '../harness/section.js'
import type { Figure } from './list.js'

type Place = Pick<Figure, 'name' | 'page'>

/** What a figure depends on besides its command. */
export interface Setting {
  readonly version: string
  /** The last commit that changed the product or the benchmarks. */
  readonly commit: string
  readonly node: string
  readonly rocksdb: string
  readonly cores: number
  readonly cpu: string
  readonly memoryGib: number
}

/** A result file: the command's `--json`, and how it was run. */
export interface Result {
  readonly setting: Setting
  readonly args: readonly string[]
  /** The name and version of the other system. */
  readonly peer?: string
  /** Its changed settings, and other facts that belong beside the table. */
  readonly remarks?: readonly string[]
  /** Where the run departed from its method. */
  readonly caveats?: readonly string[]
}

/** A figure's changed settings have markers of their own, on the page of methods. */
export const settingsPlaceOf = ({ name }: Figure): Place => ({ name: `${name} settings`, page: 'bench/README.md' })

const isSettings = (remark: string): boolean => remark.startsWith('Changed settings of ')
const listOf = (texts: readonly string[]): string => texts.map(text => `- ${text}.`).join('\n')

/** @returns '' if the benchmark changed none */
export const settingsOf = ({ remarks = [] }: Result): string => listOf(remarks.filter(isSettings))

/** @throws BenchError if the result lacks a figure */
export function blockOf(figure: Figure, result: Result): string {
  const { version, node, rocksdb, cores, cpu, memoryGib } = result.setting
  const { heads, rows } = figure.tableOf(result as never)
  if (rows.length === 0 || rows.flat().some(cell => /NaN|∞|undefined|(?<!\d)–|–(?!\d)/.test(cell)))
    throw new BenchError(`the result of ${figure.name} lacks a figure: ${JSON.stringify(rows)}`)
  const command = ['karst bench', ...result.args, ...(figure.needsTikv ? ['--tikv-dir FOLDER'] : [])].join(' ')
  const peer = result.peer === undefined ? '' : `, beside ${result.peer}`
  return [
    `\`\`\`sh\n${command}\n\`\`\``,
    `Measured with karst ${version} on Node ${node} and RocksDB ${rocksdb}${peer}.\n` +
      `The machine has ${cores} cores (${cpu}) and ${memoryGib} GiB of memory.`,
    markdownTable({ heads, rows }),
    listOf([...(result.remarks ?? []).filter(text => !isSettings(text)), ...(result.caveats ?? [])]),
  ]
    .filter(part => part !== '')
    .join('\n\n')
}

/** Replaces the text between a figure's markers. @throws BenchError if the page lacks them */
export function withBlock(page: string, { name, page: path }: Place, block: string): string {
  const opening = `<!-- generated: ${name} -->\n`
  const closing = '<!-- end -->'
  const start = page.indexOf(opening)
  const end = page.indexOf('<!--', start + opening.length)
  if (start < 0 || !page.startsWith(closing, end))
    throw new BenchError(`${path} needs the line ${opening.trim()}, and ${closing} after it`)
  return `${page.substring(0, start)}${opening}${block}\n${page.substring(end)}`
}
