/** The file format of SQLite's sqllogictest corpus. The records for MySQL apply. */
import { createHash } from 'node:crypto'
import type { Row } from './kit.js'

export interface TestRecord {
  /** `statement ok`, `statement error`, or `query TYPES SORT [LABEL]` */
  readonly header: readonly string[]
  readonly sql: string
  readonly expected: readonly string[]
}

export function* recordsOf(text: string): Generator<TestRecord> {
  for (const block of text.split(/\r?\n(?:\r?\n)+/)) {
    const lines = block.split(/\r?\n/).filter(line => line !== '' && !line.startsWith('#'))
    let applies = true
    while (/^(onlyif|skipif) /.test(lines[0] ?? '')) {
      const [condition, engine] = lines.shift()!.split(' ')
      applies &&= (condition === 'onlyif') === (engine === 'mysql')
    }
    const header = lines.shift()?.split(' ') ?? []
    if (applies && header[0] === 'halt') return
    if (!applies || (header[0] !== 'statement' && header[0] !== 'query')) continue
    const divider = lines.includes('----') ? lines.indexOf('----') : lines.length
    yield { header, sql: lines.slice(0, divider).join('\n'), expected: lines.slice(divider + 1) }
  }
}

/** The corpus shows a value as the column's letter says, whatever its SQL type. */
function render(value: string | null, letter: string | undefined): string {
  if (value === null) return 'NULL'
  if (letter === 'I') return String(BigInt(/^-?\d+/.exec(value)?.[0] ?? 0))
  if (letter === 'R') return Number(value).toFixed(3)
  return value === '' ? '(empty)' : value.replace(/[^ -~]/g, '@')
}

/** The rows in the form of the expected lines, joined by spaces. */
export function resultOf(rows: readonly Row[], { header: [, letters = '', sort], expected }: TestRecord): string {
  const lines = rows.map(row => row.map((value, at) => render(value, letters[at])).join('\n'))
  const values = (sort === 'rowsort' ? lines.sort() : lines).flatMap(line => line.split('\n'))
  if (sort === 'valuesort') values.sort()
  if (expected[0]?.includes(' values hashing to ') !== true) return values.join(' ')
  return `${values.length} values hashing to ${createHash('md5')
    .update(values.map(value => `${value}\n`).join(''))
    .digest('hex')}`
}
