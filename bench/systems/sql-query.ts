import { connect } from 'node:net'
import type { Connection } from 'mysql2/promise'
import { BenchError } from '../harness/figures.js'

/** Connects to a local TiDB. An abort closes the connection. */
export async function openSql(port: number, signal: AbortSignal, database?: string): Promise<Connection> {
  const mysql = await import('mysql2/promise').then(
    module => module.default,
    () => undefined,
  )
  if (mysql === undefined)
    throw new BenchError('the SQL benchmarks need the package mysql2; run them in a clone of the repository')
  signal.throwIfAborted()
  // Each socket leaves a listener on its signal, and Node warns about more than ten. mysql2 sets `noDelay` only on its own sockets.
  const stream = connect({ host: '127.0.0.1', port, noDelay: true, signal: AbortSignal.any([signal]) })
  const sql = await mysql.createConnection({
    stream,
    user: 'root',
    rowsAsArray: true,
    connectTimeout: 60_000,
    ...(database && { database }),
  })
  sql.on('error', () => {
    /* A lost connection also fails the query. */
  })
  return sql
}

/** Runs one statement on a connection of its own. @returns its rows */
export async function querySql(port: number, statement: string, signal: AbortSignal): Promise<unknown[][]> {
  const sql = await openSql(port, signal)
  try {
    const [rows] = await sql.query(statement)
    return Array.isArray(rows) ? (rows as unknown[][]) : []
  } finally {
    sql.destroy()
  }
}
