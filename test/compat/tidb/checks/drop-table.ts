import assert from 'node:assert/strict'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '../../../../src/verify/waiting.js'
import { connectSql, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'
import { createRandomTable } from '../random-rows.js'

const tableMebibytes = 160
/** TiDB keeps versions for at least 10 minutes and collects every 10 minutes. */
const collectedMsMax = 30 * 60_000

const tableFileMebibytes = (folder: string): number =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.sst'))
    .reduce((sum, name) => sum + (statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0), 0) /
  2 ** 20

export const check: Check = {
  about: "after DROP TABLE, TiDB's GC frees the space and leaves other data alone (waits about 20 minutes)",
  run: () =>
    Testbed.run(async testbed => {
      const sql = await connectSql(await testbed.startTidb())
      const { client } = testbed.connection!
      // Keys that look like TiDB's, in karst's own keyspace.
      const ownKeys = ['m', 't', 'other', Buffer.from('7480000000000000705f72', 'hex')]
      for (const key of ownKeys) await client.raw.put(key, 'raw')
      await client.transact(async transaction => {
        for (const key of ownKeys) await transaction.put(key, 'transactional')
      })
      await createRandomTable(sql, 'dropped', tableMebibytes)
      await sql.query('create table kept (id int); insert into kept values (1)')
      const sizes = (): number[] => testbed.cluster!.stores.map(store => Math.round(tableFileMebibytes(store.dataDir)))
      const before = sizes()
      assert.ok(
        before.every(size => size > tableMebibytes / 2),
        `the table is not on disk: ${before.join(', ')} MiB`,
      )

      await sql.query('drop table dropped')
      await waitFor(
        'free space on every store',
        collectedMsMax,
        () => sizes().every(size => size < tableMebibytes / 10) || undefined,
        5_000,
      )
      console.log(`# table files per store: ${before.join(', ')} MiB before, ${sizes().join(', ')} MiB after`)
      assert.equal(await scalar(sql, 'select count(*) from kept'), '1')
      for (const key of ownKeys) {
        assert.equal(Buffer.from((await client.raw.get(key)) ?? []).toString(), 'raw')
        assert.equal(
          Buffer.from((await client.transact(transaction => transaction.get(key))) ?? []).toString(),
          'transactional',
        )
      }
      await sql.end()
    }),
}
