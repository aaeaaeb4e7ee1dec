/** Files to rows and back, without a cluster. */
import assert from 'node:assert/strict'
import { lstatSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import t from 'tap'
import { BadRow } from '../../../src/cli/table/bad-row.js'
import { fileRows, type FileOptions } from '../../../src/cli/table/file-rows.js'
import type { Line } from '../../../src/cli/table/file-text.js'
import { csvWriter, jsonLinesWriter } from '../../../src/cli/table/file-writers.js'
import { csvRecords } from '../../../src/cli/table/records.js'
import { Shape, type Row } from '../../../src/cli/table/shape.js'
import { writeWhole } from '../../../src/cli/table/table-export.js'
import { fc } from '../../fast-check.js'
import { folder } from '../kit.js'

const path = join(folder(t), 'rows')
const people = new Shape({
  name: 'people',
  columns: { id: 'integer', name: 'text?', score: 'double?', seenAt: 'timestamp?' },
  primaryKey: ['id'],
})

/** @returns the rows, and the text of each bad row */
async function read(
  file: string | Buffer,
  options: Partial<FileOptions> = {},
  shape = people,
): Promise<(Row | string)[]> {
  writeFileSync(path, file)
  const found: (Row | string)[] = []
  try {
    for await (const rows of fileRows(shape, path, { format: 'csv', ...options }))
      found.push(...rows.map(one => (one instanceof BadRow ? one.textIn('f') : one.row)))
  } catch (error) {
    if (!(error instanceof BadRow)) throw error
    found.push(error.textIn('f'))
  }
  return found
}

const rows = [
  { id: 1, name: 'Zoë, "Z"', score: 1.5, seenAt: new Date('2026-02-01T13:30:00Z') },
  { id: 2, name: null, score: null, seenAt: null },
]
const head = 'id,name,score,seenAt\n'
const clean = `${head}1,"Zoë, ""Z""",1.5,2026-02-01T13:30:00Z\n2,,,\n`
const utf16 = Buffer.from(`\ufeff${clean}`, 'utf16le')
const spaced = 'id, name, score, seenAt\n1, "Zoë, ""Z""", 1.5, 2026-02-01T13:30:00Z\n2, , , \n'
const allQuoted = '"id","name","score","seenAt"\n"1","Zoë, ""Z""","1.5","2026-02-01T13:30:00Z"\n"2","","",""\n'
const german = 'id;name;score;seenAt\n1;"Zoë, ""Z""";1,5;01.02.2026 14:30\n2;;;\n'

void t.test('a file as other programs save it gives the same rows', async t => {
  const cases: Readonly<Record<string, readonly [string | Buffer, Partial<FileOptions>?]>> = {
    clean: [clean],
    'BOM, CRLF and no last line ending': [`\ufeff${clean.trimEnd().replaceAll('\n', '\r\n')}`],
    CR: [clean.replaceAll('\n', '\r')],
    'empty rows and columns': [`,,\n${clean.replaceAll('\n', ',,\n\n')}"","",""\n`],
    'other titles': [clean.replace(head, ' ID ,Name,SCORE,seen_at\n')],
    'a title': [`"People" of 2026\n${clean}`, { skipLines: 1 }],
    'no header': [clean.replace(head, ''), { header: false }],
    'renamed and skipped columns': [
      `a,b,c,d,e\n${clean.replace(head, '').replaceAll('\n', ',x\n')}`,
      { columns: ['id', 'name', 'score', 'seenAt', ''] },
    ],
    'a word for null': [clean.replace('2,,,', '2,NULL,NULL,NULL'), { null: 'NULL' }],
    'spaces after the delimiters': [spaced, { trim: true }],
    'quotes around every cell': [allQuoted, { null: '""' }],
    'Windows-1252': [Buffer.from(clean, 'latin1'), { encoding: 'windows-1252' }],
    'UTF-16': [utf16, { encoding: 'utf-16le' }],
    German: [german, { delimiter: ';', decimal: 'comma', dateOrder: 'dmy', timeZone: 'Europe/Berlin' }],
    American: [clean.replace('2026-02-01T13:30:00Z', '2/1/2026 1:30:00 PM'), { dateOrder: 'mdy', timeZone: 'UTC' }],
    "COPY's text": ['1\tZoë, "Z"\t1.5\t2026-02-01 14:30:00+01\n2\t\\N\t\\N\t\\N\n\\.\n', { format: 'copy' }],
    'JSON Lines': [`\ufeff${JSON.stringify(rows[0])}\r\n\r\n\ufeff{"id":"2"}`, { format: 'jsonl' }],
  }
  for (const [name, [file, options]] of Object.entries(cases)) t.strictSame(await read(file, options), rows, name)
})

void t.test('a bad or ambiguous file gets a message with its line, its column and the cause', async t => {
  const cases: readonly (readonly [string | Buffer, RegExp, Partial<FileOptions>?])[] = [
    [Buffer.from(clean, 'latin1'), /^f:2: the line is not valid utf-8: .*--encoding/],
    [Buffer.from(`${head}${'1,,,\r\n'.repeat(20_000)}2,\xff,,`, 'latin1'), /^f:20002: the line is not valid/],
    [Buffer.concat([utf16, Buffer.of(0, 0xd8, 65, 0)]), /^f:4: the line is not valid/, { encoding: 'utf-16le' }],
    ['', /^f:1: the file is empty/],
    [spaced, /^f:1: .*pass --trim/],
    [allQuoted, /^f:3: column name: all cells have quotes/],
    [utf16, /^f:1: .*--encoding utf-16le/],
    [german, /^f:1: .*pass --delimiter ';'/],
    [german, /^f:2: column score: "1,5" has a comma/, { delimiter: ';' }],
    ['id;score\n1;1.500', /^f:2: column score: "1.500" is ambiguous/, { delimiter: ';' }],
    ['id;score\n1;1.500', /^f:2: column score: .*thousands/, { delimiter: ';', decimal: 'comma' }],
    [`People\n${clean}`, /^f:1: .*--skip-lines/],
    [clean.replace(head, ''), /^f:1: .*--no-header/],
    ['1,a\n', /^f:1: the header is also a valid row/, { columns: ['id', 'name'] }],
    ['name\na', /^f:1: column id: the file lacks/],
    ['id,name,Name\n', /^f:1: column name: .* 2 times/],
    [`${head}1,"a\r\nb\nc",,\nx,,,\n`, /^f:5: column id: "x" is not an integer/],
    [`${head},a,,\n`, /^f:2: column id: the value is missing/],
    [`${head}1,a\n`, /^f:2: column score: the row ends after 2 of 4 cells/],
    ['id,name\n1,a,b\n', /^f:2: cell 3, "b", belongs to no column/],
    [`${head}1,,,\n2,"a,,\n3,,,\n`, /^f:3: cell 2: a quote is never closed/],
    [`${head}1,\\N,,\n`, /^f:2: column name: \\N may mean null/],
    [`${head}${','.repeat(20_000)}`, /^f:2: .* limit of 16384 cells/],
    [`${head}${'"a",'.repeat(20_000)}`, /^f:2: .* limit of 16384 cells/],
    [`${head}1,"a\nb",,\n2,a"b,,\n`, /^f:4: cell 2: a quote is in the middle/],
    [`${head}1,,,01/02/2026`, /^f:2: column seenAt: .*--date-order/],
    [`${head}1,,,2026-01-02`, /^f:2: column seenAt: .*--time-zone/],
    [`${head}1,,,2026-10-25 02:30`, /^f:2: column seenAt: .*twice or never/, { timeZone: 'Europe/Berlin' }],
    [`${head}1,,,2026-01-02 03:04:05.678901+00`, /^f:2: column seenAt: .*--allow-rounding/],
    ['\n{"id":1,"score":9007199254740993}', /^f:2: column score: .*rounded/, { format: 'jsonl' }],
    ['{"id":1,"nam":"a"}', /^f:1: table people has no column "nam"/, { format: 'jsonl' }],
    ['{"id":1,"name":"a","id":2}', /^f:1: an object has the name "id" twice: remove one$/, { format: 'jsonl' }],
    ['[{"id":1}]', /^f:1: the line is not an object/, { format: 'jsonl' }],
  ]
  for (const [file, message, options] of cases) {
    const first = (await read(file, options)).find(one => typeof one === 'string')
    t.match(first, message)
  }
})

void t.test('exported text comes back, with and without escapes', async t => {
  const columns = { '=key': 'text', note: 'text?', required: 'text' } as const
  const shape = new Shape({ name: 'texts', columns, primaryKey: ['=key'] })
  const units = fc.constantFrom(...'\'=-+@＝ \t\r\n",;\\.N\0\ufeff\ufffd😀a')
  const text = fc.string({ unit: units, maxLength: 4 })
  const random = await fc.sample(fc.record({ '=key': text, note: fc.option(text), required: text }), { numRuns: 2_000 })
  // The long text puts line endings and characters across the boundaries of the chunks that are read.
  const all = [...random, { '=key': '', note: '😀\r\n'.repeat(50_000), required: '' }].map(row => ({ ...row }))
  const writers = {
    escaped: csvWriter(shape, { delimiter: ',', escapes: true }),
    plain: csvWriter(shape, { delimiter: ',', escapes: false }),
    jsonl: jsonLinesWriter(shape),
  }
  for (const [name, writer] of Object.entries(writers)) {
    const back = await read(writer.head + writer.linesOf(all), { format: name === 'jsonl' ? 'jsonl' : 'csv' }, shape)
    t.equal(back.length, all.length, name)
    t.strictSame(back.filter((row, at) => JSON.stringify(row) !== JSON.stringify(all[at])).slice(0, 3), [], name)
  }
})

void t.test('formulas stay text, and only a marked column is unescaped', async t => {
  const writer = csvWriter(people, { delimiter: ',', escapes: true })
  const named = (name: string): Row => ({ id: -1, name, score: null, seenAt: null })
  t.equal(
    writer.head + writer.linesOf(['=1+1', ' @a', "'-1", "'a", 'a;=1'].map(named)),
    `id,name [karst-escaped],score,seenAt\n-1,'=1+1,,\n-1,' @a,,\n-1,''-1,,\n-1,'a,,\n-1,"a;=1",,\n`,
  )
  t.strictSame(await read("id,name\n-1,'=1+1\n"), [named("'=1+1")])
})

const words = new Shape({ name: 'words', columns: { word: 'text', note: 'text?' }, primaryKey: ['word'] })

void t.test('--columns renames the columns of an export, and still unescapes them', async t => {
  const file = "a [karst-escaped],b [karst-escaped]\n'=1,x\n"
  t.strictSame(await read(file, { columns: ['word', 'note'] }, words), [{ word: '=1', note: 'x' }])
})

void t.test('a key of spaces, which PostgreSQL does not quote, is not dropped as an empty row', async t => {
  const file = 'word,note\n  \n,\n, \n ,\n" ",\n'
  t.match(await read(file, {}, words), [/^f:5: the row has only spaces: .*--trim/, { word: ' ', note: null }])
  t.strictSame(await read(file, { trim: true }, words), [{ word: ' ', note: null }])
})

void t.test('an export replaces a file only with --force, and only when it is complete', async t => {
  const scratch = folder(t)
  const target = join(scratch, 'target')
  const link = join(scratch, 'link')
  async function* texts(halfWay?: () => void): AsyncGenerator<string> {
    yield 'a'
    halfWay?.()
    yield 'b'
  }
  const createTarget = (): void => writeFileSync(target, 'other')
  await t.rejects(writeWhole(target, texts(createTarget), { replaces: false }), { message: /exists: pass --force/ })
  const fail = (): never => {
    throw new Error('the scan failed')
  }
  await t.rejects(writeWhole(target, texts(fail), { replaces: true }), { message: 'the scan failed' })
  t.equal(readFileSync(target, 'utf8'), 'other')
  symlinkSync(target, link)
  await writeWhole(link, texts(), { replaces: true })
  t.equal(readFileSync(target, 'utf8'), 'ab')
  t.ok(lstatSync(link).isSymbolicLink())
  t.strictSame(readdirSync(scratch).sort(), ['link', 'target'])
})

void t.test('each record has its line, and each cell says whether it had quotes, wherever a chunk ends', async () => {
  const textOf = (...signs: string[]) => fc.array(fc.constantFrom(...signs), { maxLength: 4 }).map(all => all.join(''))
  const cell = fc.oneof(
    textOf('a', 'ë', '😁').map(text => ({ text, isBare: true })),
    textOf('a', ' ', '"', ',', '\t', '😀', '\r', '\n').map(text => ({ text, isBare: false })),
  )
  const record = fc.record({
    cells: fc.array(cell, { minLength: 2, maxLength: 4 }),
    ending: fc.constantFrom('\n', '\r\n', '\r'),
  })
  const options = fc.record({ delimiter: fc.constantFrom(',', '\t', '😀'), trim: fc.boolean() })
  await fc.assert(
    fc.asyncProperty(fc.array(record), options, fc.integer({ min: 1, max: 5 }), async (records, given, chunkLines) => {
      const pad = given.trim ? ' ' : ''
      const lines: Line[] = []
      const expected = records.map(({ cells, ending }) => {
        const line = lines.length + 1
        const texts = cells.map(({ text, isBare }) => pad + (isBare ? text : `"${text.replaceAll('"', '""')}"`) + pad)
        for (const [, text, end] of (texts.join(given.delimiter) + ending).matchAll(/([^\r\n]*)(\r\n?|\n)/g))
          lines.push({ number: lines.length + 1, text: text!, ending: end! })
        return { line, cells: cells.map(one => ({ ...one })) }
      })
      const chunks = Array.from({ length: lines.length }, (_, at) =>
        lines.slice(at * chunkLines, (at + 1) * chunkLines),
      )
      const found = await Readable.from(csvRecords(Readable.from(chunks), given)).toArray()
      assert.deepEqual(found.flat(), expected)
    }),
  )
})
