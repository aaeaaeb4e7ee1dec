import { Option, type Command } from 'commander'
import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError, LimitExceededError } from '../../client/errors.js'
import { checkDefinition } from '../../client/table/catalog.js'
import type { TableDefinition } from '../../client/table/schema.js'
import { openTable } from '../../client/table/table.js'
import { parseJson } from '../../client/table/text-forms.js'
import { isRecord } from '../../client/table/values.js'
import { Warnings } from '../../client/warnings.js'
import { nameOfFile, readText } from '../../runtime/files/text-file.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { failureOf } from '../failures.js'
import { printJson, printLine, printNote } from '../output.js'
import { BadRow } from './bad-row.js'
import type { FileOptions, FileRow } from './file-rows.js'
import { Loader } from './loader.js'
import { withProgress } from './progress.js'
import { Shape, type AnyTable } from './shape.js'
import {
  delimiterOption,
  existingTable,
  formatOf,
  listOption,
  onCluster,
  rowsText,
  withSpellings,
  type TableOptions,
} from './table-options.js'

interface ImportOptions extends TableOptions, Partial<FileOptions> {
  readonly create?: string
  readonly check?: true
  readonly replace?: true
}

/** A check stops after this many bad rows. An import stops at the first. */
const badRowsMax = 100

export function addImport(table: Command): void {
  const command = table
    .command('import <table> <file>')
    .description('load rows from JSON Lines or CSV; the file - is standard input')
    .option('--create <definition>', 'create the table from this JSON file, unless it exists')
    .option('--check', `write nothing, and list up to ${badRowsMax} bad rows`)
    .option('--replace', 'overwrite rows that have the same primary key; columns that the file lacks become null')
    .addOption(
      new Option(
        '--format <format>',
        "default: csv for .csv and .tsv, otherwise jsonl; copy is the text format of PostgreSQL's COPY",
      ).choices(['jsonl', 'csv', 'copy']),
    )
    .option('--encoding <name>', 'encoding of the file, such as windows-1252 or utf-16le', 'utf-8')
    .option('--skip-lines <count>', 'ignore the first lines, such as a title', integerOption(0, 1e12))
    .option('--delimiter <character>', 'CSV: the character between cells, or tab; default: a comma', delimiterOption)
    .option('--null <text>', 'CSV: the text that means null outside quotes; default: an empty cell')
    .option('--trim', 'CSV: remove the spaces around each cell')
    .option('--header', 'the first row names the columns; the default for CSV')
    .option('--no-header', "the rows begin at once, with the table's columns in order")
    .option('--columns <names>', "the file's columns, separated by commas; an empty name skips one", listOption)
  withSpellings(command).action(importFile)
}

async function importFile(name: string, path: string, options: ImportOptions): Promise<void> {
  const file: FileOptions = {
    ...options,
    ...formatOf(path, options, { '--null': options.null, '--trim': options.trim }),
  }
  if (file.format === 'jsonl' && (file.header ?? file.columns) !== undefined)
    throw usageError('JSON Lines has no header and no order of columns: pass --format csv or --format copy')
  const definition = options.create === undefined ? undefined : readDefinition(options.create, name)
  const run = new Import(path, file, options)
  if (definition !== undefined && options.check) return await run.checkValues(new Shape(definition))
  await onCluster(options, async client => {
    // Creating the table waits for the first batch, so a file that is wrong from its start leaves nothing behind.
    if (definition !== undefined)
      return await run.load(client, new Shape(definition), () => openTable(client, definition) as Promise<AnyTable>)
    const table = await existingTable(client, name, options)
    await run.load(client, new Shape(table.definition), () => Promise.resolve(table))
  })
}

/** @param name  replaces the one in the file @throws CommandError, TextFileError */
function readDefinition(path: string, name: string): TableDefinition {
  try {
    const given: unknown = parseJson(readText(path))
    const definition = (isRecord(given) ? { ...given, name } : given) as TableDefinition
    checkDefinition(definition, new Warnings())
    return definition
  } catch (error) {
    const isInvalid = error instanceof InvalidArgumentError || error instanceof LimitExceededError
    throw isInvalid ? usageError(`${path}: ${error.message}`) : error
  }
}

/** Ends the reading of a file after its last permitted bad row. */
class TooManyBadRows extends Error {}

class Import {
  readonly #badRows: BadRow[] = []

  constructor(
    readonly path: string,
    readonly file: FileOptions,
    readonly options: ImportOptions,
  ) {}

  /** Checks a file for a table that need not exist. */
  async checkValues(shape: Shape): Promise<void> {
    const counts = { written: 0, unchanged: 0 }
    await withProgress(
      () => counts.written,
      () => this.#collectingBadRows(() => this.#read(shape, () => void counts.written++)),
    )
    this.#report(counts)
  }

  async load(client: KarstClient, shape: Shape, open: () => Promise<AnyTable>): Promise<void> {
    const { check = false, replace = false } = this.options
    const loader = new Loader(client, shape, { open, isCheck: check, replaces: replace, onBadRow: this.#onBadRow })
    const { counts } = loader
    const loadAll = async (): Promise<void> => {
      await this.#read(shape, row => loader.add(row))
      await loader.finish()
    }
    try {
      await withProgress(
        () => counts.written + counts.unchanged,
        () => this.#collectingBadRows(loadAll).finally(() => loader.settle()),
      )
    } catch (error) {
      const { code, message, exitCode, details } = failureOf(error)
      if (check || exitCode === exitCodes.usage) throw error
      const advice = `The import stopped after at least ${rowsText(counts.written)}: repeat it to continue`
      throw new CommandError(code, `${message}. ${advice}`, exitCode, { ...details, ...counts })
    }
    this.#report(counts)
  }

  async #read(shape: Shape, add: (row: FileRow) => Promise<void> | undefined): Promise<void> {
    // The other subcommands start without the parser and the encodings.
    const { fileRows } = await import('./file-rows.js')
    for await (const rows of fileRows(shape, this.path, this.file)) {
      for (const row of rows) {
        if (row instanceof BadRow) this.#onBadRow(row)
        else {
          const waiting = add(row)
          if (waiting !== undefined) await waiting
        }
      }
    }
  }

  readonly #onBadRow = (bad: BadRow): void => {
    if (this.#badRows.push(bad) >= this.#badRowsMax) throw new TooManyBadRows()
  }

  get #badRowsMax(): number {
    return this.options.check ? badRowsMax : 1
  }

  async #collectingBadRows(work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (error instanceof BadRow) this.#badRows.push(error)
      else if (!(error instanceof TooManyBadRows)) throw error
    }
  }

  /** @throws CommandError if a row was bad */
  #report({ written, unchanged }: Loader['counts']): void {
    const { check, json } = this.options
    const file = nameOfFile(this.path)
    const bad = this.#badRows.toSorted((left, right) => left.place.line - right.place.line).slice(0, this.#badRowsMax)
    if (bad.length === 0) {
      if (json) return printJson({ ok: true, rows: written + unchanged, written: check ? 0 : written, unchanged })
      const skipped = unchanged === 0 ? '' : `, and skipped ${unchanged} that the table already has`
      return printLine(check ? `checked ${rowsText(written + unchanged)}` : `imported ${rowsText(written)}${skipped}`)
    }
    const badRows = bad.map(({ place: { line, column }, message }) => ({ line, column, message }))
    const fail = (message: string): never => {
      throw new CommandError('BadRow', message, exitCodes.failed, { file, badRows, written: check ? 0 : written })
    }
    if (!check) {
      const outcome =
        written === 0
          ? 'No row was written'
          : `The import has written ${rowsText(written)}, which it skips when you repeat it`
      fail(`${bad[0]!.textIn(file)}. ${outcome}`)
    }
    if (!json) for (const one of bad) printNote(one.textIn(file))
    fail(bad.length === badRowsMax ? `stopped after ${badRowsMax} bad rows` : `bad rows in ${file}: ${bad.length}`)
  }
}
