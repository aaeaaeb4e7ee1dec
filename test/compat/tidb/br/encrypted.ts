import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { filesIn, filesWith } from '../../../security/encryption/kit.js'
import { metricOf } from '../faults.js'
import { connectSql, scalar, type Testbed } from '../kit.js'
import { br, localUrl } from './kit.js'

/** An index key has its value in groups of eight bytes, so this stays whole there too. */
const marker = 'Mark3r00'
const sstMagic = Buffer.from('f7cff485b741e288', 'hex')

/** BR's ciphers, on a cluster with encryption at rest. The index is built by an import. */
export async function checkEncrypted(testbed: Testbed): Promise<void> {
  const cluster = await testbed.startCluster({ stores: 1, isEncrypted: true })
  const sql = await connectSql(await testbed.startTidb())
  await sql.query(`create table test.secrets (id int primary key, name varchar(64), note blob);
    insert into test.secrets with recursive ids (id) as (select 1 union all select id + 1 from ids where id < 900)
      select id, concat('${marker}', id), concat('${marker}', random_bytes(400)) from ids;
    alter table test.secrets add index by_name (name)`)
  assert.ok((await metricOf(cluster, 'ingests_total'))[0]! > 0, 'the index was ingested')
  const checksum = (): Promise<unknown> =>
    scalar(sql, "select concat(count(*), ' ', sum(crc32(concat(id, name, note)))) from test.secrets")
  const expected = await checksum()
  for (const bits of [128, 192, 256]) {
    const location = localUrl(testbed, `aes${bits}`)
    const table = ['table', '--db', 'test', '--table', 'secrets', '-s', location, '--checksum=true']
    const newCipher = (): string[] => [
      '--crypter.method',
      `aes${bits}-ctr`,
      '--crypter.key',
      randomBytes(bits / 8).toString('hex'),
    ]
    const cipher = newCipher()
    await br(testbed, 'backup', ...table, ...cipher)
    const tables = [...filesIn(location.replace('local://', ''))].filter(([name]) => name.endsWith('.sst'))
    assert.ok(tables.length >= 2 && tables.every(([, bytes]) => !bytes.includes(sstMagic) && !bytes.includes(marker)))
    await sql.query('drop table test.secrets')
    await assert.rejects(br(testbed, 'restore', ...table, ...newCipher()))
    await br(testbed, 'restore', ...table, ...cipher)
    assert.equal(await checksum(), expected)
    await sql.query('admin check table test.secrets')
  }
  sql.destroy()
  await Promise.all(testbed.servers.map(tidb => tidb.kill()))
  await cluster.stopAll()
  for (const node of cluster.nodes) assert.deepEqual(filesWith(node.dataDir, marker), [])
}
