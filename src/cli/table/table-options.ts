/** What the subcommands of `karst table` share. */
import { InvalidArgumentError, Option, type Command } from 'commander'
import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError as ClientArgumentError, KeyspaceReplacedError } from '../../client/errors.js'
import { checkName } from '../../client/table/catalog.js'
import { openTable } from '../../client/table/table.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import { withClient } from '../connection.js'
import { Shape, type AnyTable } from './shape.js'

export interface TableOptions {
  readonly pd: readonly string[]
  readonly timeout: number
  /** The timeout limits the whole command. */
  readonly isTotal: boolean
  readonly keyspace: number
  readonly json?: true
}

export const onCluster = <T>(options: TableOptions, run: (client: KarstClient) => Promise<T>): Promise<T> =>
  withClient({ pd: options.pd, timeoutMs: options.timeout, isTotal: options.isTotal, keyspace: options.keyspace }, run)

/** @throws CommandError if there is no such table */
export async function existingTable(client: KarstClient, name: string, { keyspace }: TableOptions): Promise<AnyTable> {
  checkName(name, 'a table')
  return await openTable(client, name).catch((error: unknown) => {
    if (!(error instanceof ClientArgumentError) || error instanceof KeyspaceReplacedError) throw error
    const advice = 'karst table list shows the tables, and karst table import --create creates one'
    throw new CommandError('NoSuchTable', `${error.message}. ${advice}`, undefined, { table: name, keyspace })
  })
}

export const onTable = <T>(
  name: string,
  options: TableOptions,
  run: (table: AnyTable, shape: Shape, client: KarstClient) => Promise<T>,
): Promise<T> =>
  onCluster(options, async client => {
    const table = await existingTable(client, name, options)
    return await run(table, new Shape(table.definition), client)
  })

export const repeated = (value: string, earlier: readonly string[] = []): string[] => [...earlier, value]
export const listOption = (text: string): string[] => text.split(',').map(name => name.trim())

/** The flags for values that are not in their text forms. */
export const withSpellings = (command: Command): Command =>
  command
    .option('--time-zone <zone>', 'zone of the timestamps that have no offset, such as UTC or Europe/Berlin')
    .option('--allow-rounding', 'round numbers to the nearest double, and cut timestamps to milliseconds')
    .addOption(new Option('--date-order <order>', 'order of dates such as 01/02/2026').choices(['dmy', 'mdy']))
    .addOption(new Option('--decimal <mark>', 'decimal mark of numbers').choices(['point', 'comma']))

export const withExpiredFlag = (command: Command): Command =>
  command.option('--with-expired', 'also read rows that have expired and are not deleted yet, as after a restore')

export function delimiterOption(text: string): string {
  if (text === 'tab' || text === '\\t') return '\t'
  if (/^[^"\r\n]$/u.test(text)) return text
  throw new InvalidArgumentError('Expected one character other than a quote, or the word tab.')
}

/**
 * Completes the format and the delimiter from the file's name.
 * @param csvFlags  the value of each flag that only CSV has @throws CommandError
 */
export function formatOf<Format extends string>(
  path: string,
  given: { readonly format?: Format; readonly delimiter?: string },
  csvFlags: Readonly<Record<string, unknown>>,
): { readonly format: Format | 'csv' | 'jsonl'; readonly delimiter: string } {
  const { format = /\.[ct]sv$/i.test(path) ? 'csv' : 'jsonl', delimiter = /\.tsv$/i.test(path) ? '\t' : ',' } = given
  const [flag] =
    Object.entries({ '--delimiter': given.delimiter, ...csvFlags }).find(([, value]) => value !== undefined) ?? []
  if (flag !== undefined && format !== 'csv') throw usageError(`${flag} is for CSV, not ${format}: pass --format csv`)
  return { format, delimiter }
}

export const rowsText = (count: number): string => `${count} ${count === 1 ? 'row' : 'rows'}`
