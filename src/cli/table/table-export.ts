import { randomBytes } from 'node:crypto'
import { existsSync, fstatSync, statSync, writeFileSync } from 'node:fs'
import { link, open, realpath, rename, rm } from 'node:fs/promises'
import { Option, type Command } from 'commander'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import { printJson, printLine, safeLines, writeSlowly } from '../output.js'
import { withProgress } from './progress.js'
import { namesOf } from './shape.js'
import { delimiterOption, formatOf, onTable, rowsText, withExpiredFlag, type TableOptions } from './table-options.js'

interface ExportOptions extends TableOptions {
  readonly format?: 'jsonl' | 'csv'
  readonly delimiter?: string
  readonly escape: boolean
  readonly bom?: true
  readonly force?: true
  readonly withExpired?: true
}

export function addExport(table: Command): void {
  withExpiredFlag(table.command('export <table> [file]'))
    .description('write all rows of one snapshot as JSON Lines or CSV, to a file or to standard output')
    .addOption(
      new Option('--format <format>', 'default: csv for .csv and .tsv, otherwise jsonl').choices(['jsonl', 'csv']),
    )
    .option('--delimiter <character>', 'CSV: the character between cells, or tab; default: a comma', delimiterOption)
    .option('--no-escape', 'CSV: leave text that looks like a formula as it is, for loading into a database')
    .option('--bom', 'CSV: begin with a byte order mark, by which Excel recognizes UTF-8')
    .option('--force', 'overwrite the file if it exists')
    .action(exportTable)
}

async function exportTable(name: string, path: string | undefined = '-', options: ExportOptions): Promise<void> {
  const { format, delimiter } = formatOf(path, options, { '--bom': options.bom })
  if (path === '-' && options.json) throw usageError('--json prints a summary, so the rows need a file: name one')
  if (path !== '-' && existsSync(path)) {
    if (!statSync(path).isFile())
      throw usageError(`${path} is not a regular file: leave it out, and redirect the output`)
    if (!options.force) throw existsError(path)
  }
  const { csvWriter, jsonLinesWriter } = await import('./file-writers.js')
  await onTable(name, options, async (table, shape, client) => {
    const writer = format === 'csv' ? csvWriter(shape, { delimiter, escapes: options.escape }) : jsonLinesWriter(shape)
    const snapshot = client.snapshot()
    // It is a single query, which holds back garbage collection at its snapshot while it runs.
    const query = namesOf(shape.primaryKey).reduce(
      (sorted, column) => sorted.orderBy(column),
      table.query(snapshot).useIndex('primary'),
    )
    let rows = 0
    async function* texts(): AsyncGenerator<string> {
      yield (options.bom ? '\ufeff' : '') + writer.head
      for await (const page of query.pages({ cache: false, withExpired: options.withExpired === true })) {
        yield writer.linesOf(page)
        rows += page.length
      }
    }
    if (path === '-') {
      for await (const text of texts()) if (!(await print(text))) break
      return
    }
    await withProgress(
      () => rows,
      () => writeWhole(path, texts(), { replaces: options.force === true }),
    )
    if (options.json) printJson({ ok: true, rows, ts: snapshot.ts })
    else printLine(`exported ${rowsText(rows)}`)
  })
}

const existsError = (path: string): CommandError => usageError(`${path} exists: pass --force to overwrite it`)

function notWritten(name: string, error: unknown): unknown {
  const { syscall, message } = error as NodeJS.ErrnoException
  return syscall === undefined ? error : new CommandError('FileNotWritten', `${name} cannot be written: ${message}`)
}

/** @returns false if the reader has closed the output */
async function print(text: string): Promise<boolean> {
  const { stdout } = process
  if (!fstatSync(stdout.fd).isFile()) return await writeSlowly(safeLines(text, stdout))
  try {
    // `stdout.write` reports success if a full disk takes only a part of the text.
    writeFileSync(stdout.fd, text)
    return true
  } catch (error) {
    throw notWritten('standard output', error)
  }
}

/** The file gets its name only when it is complete, so nobody takes an interrupted export for the whole table. */
export async function writeWhole(
  path: string,
  texts: AsyncIterable<string>,
  { replaces }: { readonly replaces: boolean },
): Promise<void> {
  const target = await realpath(path).catch(() => path)
  // Processes in different containers can have the same pid.
  const partial = `${target}.${randomBytes(4).toString('hex')}.partial`
  try {
    // A file that is replaced must not become readable by more users.
    await using file = await open(partial, 'wx', statSync(target, { throwIfNoEntry: false })?.mode)
    for await (const text of texts) await file.appendFile(text)
    await file.sync()
    if (replaces) return await rename(partial, target)
    // Unlike a rename, a link fails if the file was created during the export. Some file systems have no links.
    await link(partial, target).catch(async (error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST' || existsSync(target)) throw existsError(path)
      await rename(partial, target)
    })
  } catch (error) {
    throw notWritten(path, error)
  } finally {
    await rm(partial, { force: true }).catch(() => {})
  }
}
