import { randomBytes } from 'node:crypto'
import type { Sql } from './kit.js'

const rowKibibytes = 32
const statementRows = 64
export const rowsPerMebibyte = 1_024 / rowKibibytes

/** Creates a table and fills it with bytes that do not compress. */
export async function createRandomTable(sql: Sql, table: string, mebibytes: number): Promise<void> {
  await sql.query(`create table ${table} (id int primary key auto_increment, v mediumblob)`)
  // Sent as parameters: random_bytes() returns at most 1 KiB, and planning thousands of such calls costs TiDB more than the write.
  const values = Array.from({ length: statementRows }, () => '(?)').join()
  for (let rows = 0; rows < mebibytes * rowsPerMebibyte; rows += statementRows) {
    const blobs = Array.from({ length: statementRows }, () => randomBytes(rowKibibytes << 10))
    await sql.execute(`insert into ${table} (v) values ${values}`, blobs)
  }
}
