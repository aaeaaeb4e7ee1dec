import type { Command } from 'commander'
import { listTables } from '../../client/table/table.js'
import { addressesOption, durationOption } from '../arguments.js'
import { keyspaceOption } from '../key-modes.js'
import { printJson, printJsonList, printLine, printNote, printTable, safe } from '../output.js'
import { hasTimeout, timeoutHelp } from '../time-limit.js'
import { addExport } from './table-export.js'
import { addImport } from './table-import.js'
import { onCluster, onTable, type TableOptions } from './table-options.js'
import { addRowCommands } from './table-rows.js'

const help = `
Examples:
  karst table list
  karst table describe orders --json                      the definition, as --create takes it
  karst table get orders id=7
  karst table scan orders --where 'price>=10' --limit 20
  karst table set orders id=7 price=12.5 --null voucher   change a row, or insert it
  karst table delete orders id=7
  karst table import orders orders.csv --check            list the bad rows, and write nothing
  karst table import orders orders.csv --create def.json  create the table; repeat it after an interruption
  karst table export orders orders.jsonl
  karst table export orders --format csv --no-escape      for the COPY command of PostgreSQL

Exit codes: 0 success, 1 not found, a bad row or failed, 2 usage error, 3 the write may or may not have been applied.`

/** A batch of an import may have to wait for the locks of a crashed writer, which last 20 s by default. */
const fileTimeoutMs = 30_000

export function register(program: Command): void {
  const table = program
    .command('table')
    .description('read, write, import and export the rows of tables')
    .addHelpText('after', help)
  table.command('list').description('list the tables of a keyspace').action(list)
  table.command('describe <table>').description("print a table's columns and indexes").action(describeTable)
  addRowCommands(table)
  addImport(table)
  addExport(table)
  for (const command of table.commands) {
    const isForFile = ['import', 'export'].includes(command.name())
    command
      .option('--keyspace <name|id>', 'keyspace of the tables', keyspaceOption, 0)
      .option('--pd <addresses>', 'PD client addresses (host:port, comma-separated)', addressesOption, [
        '127.0.0.1:2379',
      ])
      .option(
        '--timeout <duration>',
        isForFile ? 'time limit for each request' : timeoutHelp,
        durationOption,
        isForFile ? fileTimeoutMs : 10_000,
      )
      .option('--json', 'print one JSON object on stdout')
      .hook('preAction', () => {
        command.setOptionValue('isTotal', hasTimeout(command) && !isForFile)
      })
  }
}

async function list(options: TableOptions): Promise<void> {
  const tables = await onCluster(options, client => listTables(client))
  if (options.json) return await printJsonList('tables', [tables], definition => definition)
  if (tables.length === 0) return printNote(`keyspace ${options.keyspace} has no tables; others need --keyspace`)
  printTable(
    ['table', 'columns', 'primary key', 'indexes'],
    tables.map(({ name, columns, primaryKey, indexes = {} }) => [
      name,
      Object.keys(columns).length,
      primaryKey.join(', '),
      Object.keys(indexes).join(', '),
    ]),
  )
}

const describeTable = (name: string, options: TableOptions): Promise<void> =>
  onTable(name, options, async table => {
    const { definition } = table
    if (options.json) return printJson(definition)
    const indexes = await table.indexes()
    const expiry = definition.expiresAt === undefined ? '' : `, rows expire at ${safe(definition.expiresAt)}`
    printLine(`table ${safe(name)}${definition.alterable === true ? ', alterable' : ''}${expiry}\n`)
    printTable(['column', 'type'], Object.entries(definition.columns))
    printLine('')
    printTable(
      ['index', 'columns', 'kind'],
      [
        ['primary', definition.primaryKey.join(', '), 'unique'],
        ...indexes.map(index => [
          index.name,
          index.columns.join(', '),
          [...(index.unique ? ['unique'] : []), ...(index.isReady ? [] : ['incomplete'])].join(', '),
        ]),
      ],
    )
  })
