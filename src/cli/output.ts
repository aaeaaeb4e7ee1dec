import { printable } from '../dashboard/format.js'
import { toJson } from '../http/json.js'
import { withConnectionFlags } from './pasting.js'

/** A name or message from the cluster, as part of a line. A terminal gets its control characters as `\x1b`. */
export const safe = (text: string): string => (process.stdout.isTTY ? printable(text) : text)
/** Escapes control characters for a terminal, except newlines and tabs, which are the command's own layout. */
export const safeLines = (text: string, { isTTY }: NodeJS.WriteStream): string =>
  isTTY ? text.replace(/[^\n\t]+/g, printable) : text

export const printLine = (text: string): void => {
  process.stdout.write(`${safeLines(text, process.stdout)}\n`)
}
/** Prints a line that may suggest a `karst ctl` command, adding the current connection flags to it. */
export const printAdvice = (text: string): void => {
  printLine(withConnectionFlags(safe(text)))
}
/** Prints a line on standard error. */
export const printNote = (text: string): void => {
  process.stderr.write(`karst: ${safeLines(text, process.stderr)}\n`)
}

/** Says which flags have narrowed an empty list, if any. @param filters  the value of each such flag, by its name */
export function printFilters(filters: Readonly<Record<string, string | number | undefined>>): void {
  const given = Object.entries(filters).flatMap(([flag, value]) => (value === undefined ? [] : `--${flag} ${value}`))
  if (given.length > 0) printNote(`nothing matches ${given.join(' ')}; leave that out to see more`)
}

/**
 * Writes with backpressure, for output of unbounded size. The caller escapes the text.
 * @returns false if the reader has closed the output, as `head` does
 */
export const writeSlowly = (text: string): Promise<boolean> =>
  new Promise(resolve => {
    process.stdout.write(text, error => {
      resolve(!error)
    })
  })

/** On a terminal, also escapes DEL, C1 controls and format characters, which JSON.stringify leaves as they are. */
export function jsonText(value: unknown): string {
  const escaped = (sign: string): string =>
    sign.replace(/[^]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
  return process.stdout.isTTY ? toJson(value).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, escaped) : toJson(value)
}
export const printJson = (value: unknown): void => {
  process.stdout.write(`${jsonText(value)}\n`)
}

export type Pages<Item> = AsyncIterable<readonly Item[]> | Iterable<readonly Item[]>

/**
 * Prints `{"NAME":[…]}` page by page, for a list that may not fit into one string. If a later page fails, the JSON stays unfinished.
 * @param rest  returns further fields after the last page
 */
export async function printJsonList<Item>(
  name: string,
  pages: Pages<Item>,
  jsonOf: (item: Item) => unknown,
  rest?: () => object,
): Promise<void> {
  let before = `{${jsonText(name)}:[`
  for await (const page of pages) {
    if (page.length === 0) continue
    if (!(await writeSlowly(before + page.map(item => jsonText(jsonOf(item))).join()))) return
    before = ','
  }
  await writeSlowly(`${before === ',' ? '' : before}]${rest === undefined ? '}' : `,${jsonText(rest()).slice(1)}`}\n`)
}

const wide =
  /[\p{Emoji_Presentation}\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff01-\uff60\u{20000}-\u{3fffd}]/gu

/** The number of terminal columns that the text occupies. */
export const widthOf = (text: string): number =>
  /^[ -~]*$/.test(text) ? text.length : [...text.replace(/\p{M}/gu, '').replace(wide, '  ')].length
export const padded = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - widthOf(text)))

export const printTable = (...table: Parameters<typeof tableLines>): void => {
  printLine(tableLines(...table).join('\n'))
}

/** Prints a table page by page. A column widens from the page on that needs it. */
export async function printTablePages<Item>(
  head: readonly string[],
  pages: Pages<Item>,
  rowOf: (item: Item) => readonly unknown[],
): Promise<void> {
  const widths: number[] = []
  for await (const page of pages) {
    const lines = tableLines(widths.length === 0 ? head : [], page.map(rowOf), widths)
    if (lines.length > 0 && !(await writeSlowly(`${lines.join('\n')}\n`))) return
  }
}

/** Borderless, with two spaces between columns. @param widths  the least widths of the columns; receives the actual ones */
export function tableLines(
  head: readonly string[],
  rows: readonly (readonly unknown[])[],
  widths: number[] = [],
): string[] {
  const cells = [...(head.length > 0 ? [head] : []), ...rows].map(row =>
    row.map(cell => (cell === undefined ? '' : safe(String(cell)))),
  )
  for (const row of cells) for (const [at, cell] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, widthOf(cell))
  return cells.map(row =>
    row
      .map((cell, at) => padded(cell, widths[at]!))
      .join('  ')
      .trimEnd(),
  )
}
