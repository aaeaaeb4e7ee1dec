import { connect } from 'node:net'
import { BenchError } from '../harness/figures.js'

/** Runs one statement on a connection of its own to a local TiDB. An abort closes the connection. @returns its rows */
export async function querySql(port: number, statement: string, signal: AbortSignal): Promise<unknown[][]> {
  const mysql = await import('mysql2/promise').then(
    module => module.default,
    () => undefined,
  )
  if (mysql === undefined)
    throw new BenchError('the SQL benchmarks need the package mysql2; run them in a clone of the repository')
  signal.throwIfAborted()
  const stream = connect({ host: '127.0.0.1', port, signal })
  const sql = await mysql.createConnection({ stream, user: 'root', rowsAsArray: true, connectTimeout: 60_000 })
  sql.on('error', () => {
    /* A lost connection also fails the query. */
  })
  try {
    const [rows] = await sql.query(statement)
    return Array.isArray(rows) ? (rows as unknown[][]) : []
  } finally {
    sql.destroy()
  }
}
