import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { withStoreKills } from '../faults.js'
import { connectSql, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

const tableRows = 50_000

export const check: Check = {
  about:
    'sysbench oltp_read_write with a store killed each minute, then ADMIN CHECK TABLE [--seconds 300] [--threads 8]',
  run: args =>
    Testbed.run(async testbed => {
      const { seconds = '300', threads = '8' } = parseArgs({
        args,
        options: { seconds: { type: 'string' }, threads: { type: 'string' } },
      }).values
      const tidb = await testbed.startTidb()
      const sysbench = (...more: string[]): Promise<string> =>
        runProgram('sysbench', [
          'oltp_read_write',
          '--mysql-host=127.0.0.1',
          `--mysql-port=${tidb.port}`,
          '--mysql-user=root',
          '--mysql-db=test',
          `--table-size=${tableRows}`,
          '--rand-type=uniform',
          ...more,
        ])
      // TiDB's AUTO_INCREMENT leaves gaps. The workload would fill them, and change the number of rows.
      await sysbench('--auto_inc=off', 'prepare')
      await withStoreKills(testbed.cluster!, 60_000, () =>
        sysbench(`--time=${seconds}`, `--threads=${threads}`, '--report-interval=30', 'run'),
      )
      const sql = await connectSql(tidb)
      await sql.query('admin check table sbtest1')
      assert.equal(await scalar(sql, 'select count(*) from sbtest1'), String(tableRows))
      await sql.end()
    }),
}
