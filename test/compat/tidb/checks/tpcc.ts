import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { withStoreKills } from '../faults.js'
import { goTpc } from '../go-tpc.js'
import { connectSql, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'

const ordersLoaded = 30_000

export const check: Check = {
  about: "go-tpc's TPC-C with one warehouse while stores are killed, then its consistency check [--seconds 90]",
  run: args =>
    Testbed.run(async testbed => {
      const { seconds = '90' } = parseArgs({ args, options: { seconds: { type: 'string' } } }).values
      const tidb = await testbed.startTidb()
      const tpcc = (...more: string[]): Promise<string> => goTpc(tidb, ['tpcc', ...more, '--warehouses=1'])
      await tpcc('prepare', '--no-check', '--threads=2')
      console.log('# loaded')
      const run = await withStoreKills(testbed.cluster!, 30_000, () =>
        tpcc('run', `--time=${seconds}s`, '--threads=4', '--ignore-error'),
      )
      console.log(
        run
          .match(/^(\[Summary\]|tpmC).*/gm)
          ?.map(line => `# ${line}`)
          .join('\n'),
      )
      // go-tpc exits with 0 even if a condition fails.
      const checked = await tpcc('check')
      assert.match(checked, /condition 3\.3\.2\.12/)
      assert.doesNotMatch(checked, /fail|error/i)
      const sql = await connectSql(tidb)
      assert.ok(Number(await scalar(sql, 'select count(*) from orders')) > ordersLoaded, 'no new order was committed')
      await sql.query('admin check table customer, orders')
      await sql.end()
    }),
}
