import assert from 'node:assert/strict'
import { decodeBytes, encodeBytes } from '../../../../src/common/encoding/memcomparable.js'
import { waitFor } from '../../../../src/verify/waiting.js'
import { connectSql, rows, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'

const hex = (key: string): string =>
  Buffer.from(encodeBytes(Buffer.from(key)))
    .toString('hex')
    .toUpperCase()
const isEncoded = (key: string): boolean => key === '' || decodeBytes(Buffer.from(key, 'hex'))?.taken === key.length / 2

export const check: Check = {
  about: 'no statement creates a region boundary that TiDB cannot decode, and PD repairs one that exists',
  isDefault: true,
  run: () =>
    Testbed.run(async testbed => {
      const cluster = await testbed.startCluster()
      const api = async (path: string, body?: object): Promise<unknown> =>
        await (
          await fetch(
            `http://${cluster.pdAddresses[0]}/pd/api/v1/${path}`,
            body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) },
          )
        ).json()
      const starts = async (): Promise<string[]> =>
        ((await api('regions')) as { regions: { start_key: string }[] }).regions.map(one => one.start_key)
      const setRule = (group: string, start: string, end: string): Promise<unknown> =>
        api(`config/placement-rule/${group}`, {
          group_index: 1,
          group_override: true,
          rules: [{ id: 'rule', role: 'voter', count: 3, start_key: start, end_key: end }],
        })

      // A cluster without transactional data accepts raw keys. TiDB's own keys lie before this one, so it can start.
      await setRule('raw', hex('y'), '7A')
      await waitFor('the raw boundaries', 60_000, async () => (await starts()).includes('7A') || undefined)
      const sql = await connectSql(await testbed.startTidb())
      await waitFor('the repair', 60_000, async () => (await starts()).every(isEncoded) || undefined)
      assert.equal(((await api('config/rule/raw/rule')) as { end_key: string }).end_key, hex('z'))

      await sql.query('create placement policy p followers=2')
      await assert.rejects(sql.query('alter range meta placement policy p'), /start_key cannot be a region boundary/)
      await sql.query(`alter range meta placement policy default; alter range global placement policy p;
      create table t (id int primary key, s varchar(9), key (s)) placement policy p partition by hash (id) partitions 2;
      alter table t attributes 'merge_option=deny'; split table t between (0) and (9000) regions 3; split table t index s by (''), ('m');
      insert into t values (1, 'a'), (50, 'z')`)
      assert.deepEqual(
        (await starts()).filter(key => !isEncoded(key)),
        [],
      )

      // `alter range global` has split off the regions of karst's own keys, whose boundaries TiDB cannot parse.
      const all = async (): Promise<number> =>
        (await testbed.connection!.pd.scanRegions(new Uint8Array(), new Uint8Array(), 0)).length
      await waitFor(
        'regions outside the view',
        60_000,
        async () => (await all()) === (await starts()).length + 2 || undefined,
      )
      const peers = await rows(sql, 'select distinct region_id from information_schema.tikv_region_peers')
      assert.equal(peers.length, (await starts()).length)

      const second = await connectSql(await testbed.startTidb())
      await second.query('alter table t add column n int default 7; insert into t (id) values (2)')
      assert.equal(await scalar(sql, 'select sum(n) from t'), '21')
      await Promise.all([sql.end(), second.end()])
    }),
}
