/** A restore is right, or the command and the cluster say that it is not. */
import assert from 'node:assert/strict'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { abandonRestore, forgetRestore, type Abandoned } from '../../src/backup/abandon.js'
import { chainOf } from '../../src/backup/catalog.js'
import { createBackup, type Created, type CreateOptions } from '../../src/backup/create.js'
import { dataName, type FileKind } from '../../src/backup/format.js'
import { restoreBackup, type Restored, type RestoreOptions } from '../../src/backup/restore.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import { prefixRange } from '../../src/backup/spaces.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { RawClient } from '../../src/client/raw-client.js'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { restoreRecordKey } from '../../src/meta/files/restore-record.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { keyspaceMax, sharedSpace, storedValue } from '../../src/rawkv/codec.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst, serve } from '../cli/kit.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'

useSteadyClock()
const source = await startCluster({ stores: 1 })
const target = await startCluster({ stores: 1 })
t.teardown(() => Promise.all([source.close(), target.close()]))
const root = t.testdir()
const work = { concurrency: 1, bytesPerSecond: 0 }
const at = (name: string): DirectoryStorage => new DirectoryStorage(join(root, name))
const from = source.client()
const to = target.client()
const records = target.client({ keyspace: keyspaceMax }).raw

const create = (cluster: Cluster, storage: DirectoryStorage, options: Partial<CreateOptions> = {}): Promise<Created> =>
  onCluster(cluster, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', ...options }),
  )
const restore = (storage: DirectoryStorage, options: Partial<RestoreOptions> = {}): Promise<Restored> =>
  onCluster(target, link => restoreBackup(link, storage, { ...work, withMetadata: true, ...options }))
const abandon = (storage: DirectoryStorage, isForced = false): Promise<Abandoned> =>
  onCluster(target, link => abandonRestore(link, storage, { ...work, isForced }))
const isMarked = async (): Promise<boolean> =>
  (await to.pd.getHealth()).problems.some(({ kind }) => kind === 'restore-unfinished')
const putEtcd = (cluster: Cluster, key: string, value: Uint8Array): Promise<unknown> =>
  onCluster(cluster, link =>
    link.callPd('PdIngest', { afterTs: 0n as Ts, rows: PackedRows.of([{ key: utf8(key), value }]) }),
  )

/** `npm run test:all` runs the first `usual` cases, and `npm run test:long` all. */
const some = <Case>(usual: number, cases: readonly Case[]): readonly Case[] => (isLong ? cases : cases.slice(0, usual))

/** Stops a restore when it has written all files, or `files` of a step. Like kill -9, it runs no clean-up. */
async function interrupt(storage: DirectoryStorage, files?: number): Promise<void> {
  const controller = new AbortController()
  const onProgress: RestoreOptions['onProgress'] = ({ done, total }) => {
    if (done >= (files ?? total)) controller.abort()
  }
  await assert.rejects(restore(storage, { signal: controller.signal, onProgress }), { name: 'AbortError' })
}

async function reset(): Promise<void> {
  if (!(await isMarked()))
    await onCluster(target, async link => {
      const {
        folder: { name },
        manifest: { clusterId, ts },
      } = (await chainOf(at('chain'), undefined)).at(-1)!
      await new RestoreState(link).claim({ clusterId, ts, name, location: '', firstTs: '1' })
    })
  await abandon(at('chain'), true)
}

/** A copy of a location with one byte flipped in the last file of a kind. */
async function withFlip(name: string, kind: FileKind, step: number): Promise<DirectoryStorage> {
  rmSync(join(root, 'flipped'), { recursive: true, force: true })
  cpSync(join(root, name), join(root, 'flipped'), { recursive: true })
  const { folder, manifest } = (await chainOf(at('flipped'), undefined)).at(step)!
  const path = folder.describe(`data/${dataName(manifest.files.findLast(file => file.kind === kind)!)}`)
  writeFileSync(
    path,
    readFileSync(path).map((byte, index) => (index === 20 ? byte ^ 1 : byte)),
  )
  return at('flipped')
}

/** Calls `change` before `file` is read for the first time. */
class Meddling extends DirectoryStorage {
  constructor(
    name: string,
    readonly file: string,
    public change: (() => Promise<unknown>) | undefined,
  ) {
    super(join(root, name))
  }

  override async read(path: string): Promise<Buffer | undefined> {
    const { change } = this
    if (path.endsWith(this.file)) {
      this.change = undefined
      if (change !== undefined) await pastClosure(change)
    }
    return await super.read(path)
  }
}

await from.transact(txn => {
  for (const key of ['kept', 'changed', 'deleted', 'again']) txn.put(key, 'first')
})
await source.client({ keyspace: 7 }).transact(txn => {
  txn.put('other', 'x'.repeat(2_000))
})
await from.raw.batchPut([
  ['a', '1'],
  ['b', '2'],
  ['c', '3'],
])
await from.raw.put('ttl', 'v', { ttlSeconds: 5_000 })
await RawClient.overSharedSpace(from.raw).put('v1', 'v')
await source.client({ keyspace: keyspaceMax }).raw.put('user key', 'beside the records')
await putEtcd(source, 'resource_group/a', utf8('v'))
const full = await create(source, at('chain'))
await from.transact(txn => {
  txn.put('changed', 'second')
  txn.put('added', 'second')
  txn.delete('deleted')
  txn.delete('again')
})
await create(source, at('chain'), { isIncremental: true })
await from.transact(txn => {
  txn.put('again', 'third')
})
const last = await create(source, at('chain'), { isIncremental: true })
const expected = await checksumOf(source)
const lastRawFile = dataName(
  (await chainOf(at('chain'), undefined)).at(-1)!.manifest.files.findLast(({ kind }) => kind === 'raw')!,
)

await t.test('a resumed restore writes again what was deleted meanwhile', async t => {
  const deletions: Record<string, () => Promise<unknown>> = {
    'one raw row': () => to.raw.delete('b'),
    'all transactional rows, in transactions': async () => {
      await to.transact(txn => {
        for (const key of ['kept', 'changed', 'added', 'again']) txn.delete(key)
      })
      await target.client({ keyspace: 7 }).transact(txn => {
        txn.delete('other')
      })
    },
    'every key, with the record': () =>
      to.destroyRange({ start: emptyBytes, end: encodeBytes(sharedSpace), unbounded: true }),
    'all raw rows of a keyspace': () => to.raw.deleteRange({ all: true }),
    'one transactional keyspace': () => to.destroyRange(prefixRange(utf8('x\0\0\0'))),
    nothing: () => Promise.resolve(),
  }
  for (const [what, remove] of some(3, Object.entries(deletions))) {
    await interrupt(at('chain'))
    await pastClosure(remove)
    t.ok(await isMarked())
    t.match(await restore(at('chain')), { isResumed: true, keys: 11 }, what)
    t.same([await checksumOf(target), await isMarked()], [expected, false])
    await reset()
  }
})

const changes: Record<string, () => Promise<unknown>> = {
  'a raw value': () => to.raw.put('b', 'other'),
  'a value of the full backup': () =>
    to.transact(txn => {
      txn.put('kept', 'other')
    }),
  'an expiry time': () => to.raw.put('ttl', 'v'),
  'a new raw key': () => to.raw.put('bb', '2'),
  'a value of an incremental backup': () =>
    to.transact(txn => {
      txn.put('again', 'other')
    }),
  'a deleted key': () =>
    to.transact(txn => {
      txn.put('deleted', 'first')
    }),
}

await t.test("a client's writes stop a resumed restore and its abandoning, and are kept", async t => {
  for (const [what, change] of some(2, Object.entries(changes))) {
    await interrupt(at('chain'))
    await pastClosure(change)
    const before = await checksumOf(target)
    await t.rejects(
      restore(at('chain')),
      { code: 'TargetMismatch', message: /changed while the restore was interrupted/ },
      what,
    )
    await t.rejects(abandon(at('chain')), { code: 'TargetMismatch', message: /Nothing was deleted.*--force/ })
    t.same([await checksumOf(target), await isMarked()], [before, true])
    await reset()
    t.match(await checksumOf(target), /^0 rows/)
  }
})

await t.test('a change during a restore fails it', async t => {
  /** At the commit timestamp of a step, where only the value or the key tells it from the backup's rows. */
  const ingest = (key: string, step: bigint) => () =>
    onCluster(target, async link => {
      const wire = utf8(`x\0\0\0${key}`)
      const record = await new RestoreState(link).read()
      const rest = {
        commitTs: (BigInt(record!.firstTs) + step) as Ts,
        rows: PackedRows.of([{ key: wire, value: utf8('other') }]),
        deletes: [],
      }
      await link.call('KvIngest', 'idempotentWrite', encodeBytes(wire), context => ({
        context,
        ...rest,
        isRangeUnused: true,
      }))
    })
  const during = {
    'a raw delete': () => to.raw.delete('c'),
    'a transactional delete': () =>
      to.transact(txn => {
        txn.delete('added')
      }),
    'a wrong value in a later step': ingest('changed', 1n),
    'an extra key in a later step': ingest('extra', 2n),
    'a wrong value in the first step': ingest('kept', 0n),
    'a key that a step deletes': ingest('deleted', 1n),
    'a raw value': changes['a raw value']!,
    'a transactional value': changes['a value of the full backup']!,
  }
  for (const [what, change] of some(4, Object.entries(during))) {
    const message = /changed while it was being restored.*\nthe restore of backup .* is unfinished/
    await t.rejects(restore(new Meddling('chain', lastRawFile, change)), { code: 'TargetMismatch', message }, what)
    t.ok(await isMarked())
    await reset()
  }
})

await t.test('a damaged file leaves a visible state, which can be abandoned', async t => {
  for (const [kind, step] of some(2, [
    ['raw', -1],
    ['delete', 1],
    ['put', 0],
    ['etcd', -1],
  ] as const).toReversed()) {
    const flipped = await withFlip('chain', kind, step)
    await t.rejects(
      restore(flipped),
      { code: 'ChecksumMismatch', message: /is damaged.*\n.*`karst backup abandon \S+flipped`/ },
      kind,
    )
    await t.rejects(create(target, at('of target')), { code: 'RestoreUnfinished' })
    await t.rejects(restore(at('chain'), { name: full.name }), {
      code: 'TargetNotEmpty',
      message: /is unfinished.*abandon/,
    })
    if (kind !== 'raw') await abandon(flipped)
  }
  const pd = ['--pd', target.pdAddresses.join()]
  const status = await karst(['ctl', 'status', ...pd])
  t.match(status, { code: 1, out: `the restore of backup ${last.name} is unfinished` })
  const advised = /`karst (backup abandon [^`]+)`/.exec(status.out)![1]!.split(' ')
  t.same(advised.slice(-2), pd)
  t.match(await karst(advised), { code: 0, out: /^abandoned the restore of backup .*: emptied keyspace 0, keyspace 7/ })
  t.same([(await checksumOf(target)).split(',')[0], await isMarked()], ['0 rows', false])
  await t.rejects(abandon(at('chain')), { code: 'NoRestore' })
  t.match(await restore(at('chain'), { name: full.name }), { isResumed: false, rows: 11, keys: 11 })
  const etcdKeys = await onCluster(target, async link =>
    (await link.etcdPages().next()).value!.map(({ key }) => fromUtf8(key)),
  )
  t.same(etcdKeys, ['resource_group/a'])
  await reset()
})

await t.test('after kill -9 of the command the cluster says so, and the same command finishes the restore', async t => {
  const args = ['backup', 'restore', join(root, 'chain'), '--pd', target.pdAddresses.join()]
  const command = serve(t, [...args, '--rate', '1B'])
  await waitFor('the restore to begin', patienceMs, async () => (await isMarked()) || undefined)
  command.signal('SIGKILL')
  t.match(await command.ended, { signal: 'SIGKILL' })
  t.ok(await isMarked())
  t.match(await karst(args), { code: 0 })
  t.same([await checksumOf(target), await isMarked()], [expected, false])
  await reset()
})

await t.test("abandoning leaves other keyspaces and the cluster's records, and may keep the rows", async t => {
  const bystander = target.client({ keyspace: 9 }).raw
  await Promise.all([bystander.put('k', 'v'), records.put('etcd/k', 'v')])
  await interrupt(at('chain'), 1)
  await t.rejects(abandon(at('absent')), { code: 'NoBackup', message: /--keep-data/ })
  await abandon(at('chain'))
  t.same([(await bystander.get('k'))?.length, (await records.get('etcd/k'))?.length], [1, 1])
  await Promise.all([bystander.delete('k'), records.delete('etcd/k')])
  await interrupt(at('chain'))
  await onCluster(target, forgetRestore)
  t.same([await checksumOf(target), await isMarked()], [expected, false])
  await reset()
})

await t.test('a restore that is abandoned while it runs stops, and leaves neither rows nor a mark', async t => {
  const meddling = new Meddling('chain', lastRawFile, () => abandon(at('chain')))
  await t.rejects(restore(meddling), { code: 'TargetMismatch', message: /another `karst backup` command/ })
  t.match(await checksumOf(target), /^0 rows/)
  t.notOk(await isMarked())
  await reset()
})

await t.test(
  'the checkpoint of release 0.3.0 counts as an unfinished restore, but its files are not trusted',
  async t => {
    await interrupt(at('chain'), 2)
    const { firstTs } = (await onCluster(target, link => new RestoreState(link).read()))!
    await Promise.all([
      records.deleteRange({ prefix: 'karst-restore/' }),
      putEtcd(target, restoreRecordKey, emptyBytes),
    ])
    const prefix = `karst-restore/${last.clusterId}/${last.ts}/`
    await records.batchPut([
      [`${prefix}ts`, firstTs],
      [`${prefix}2/raw/${lastRawFile.slice(0, 64)}`, ''],
    ])
    await t.rejects(create(target, at('of target')), { code: 'RestoreUnfinished', message: last.name })
    t.match(await restore(at('chain')), { isResumed: true })
    t.same([await checksumOf(target), await records.scan({ prefix: 'karst-restore/' }).toArray()], [expected, []])
    await reset()
  },
)

await t.test('raw rows that have expired are reported, and are no failure', async t => {
  cpSync(join(root, 'chain'), join(root, 'expired'), { recursive: true })
  const { folder, manifest } = (await chainOf(at('expired'), undefined)).at(-1)!
  const file = await folder.writeData('raw', [{ key: utf8('r\0\0\x05old'), value: storedValue(utf8('v'), 1) }])
  await folder.writeDocument('manifest.json', { ...manifest, files: [...manifest.files, file] })
  t.match(await restore(at('expired')), { keys: 11, warnings: ["1 of the backup's raw rows have expired"] })
  await reset()
})

await t.test('placement rules that stand in for the default rule do so in the target', async t => {
  const rule = { group_id: 'app', id: 'all', start_key: '', end_key: '', role: 'voter', count: 1 }
  await from.pd.setPlacement(JSON.stringify([rule, { action: 'del', group_id: 'pd', id: 'default' }]))
  await create(source, at('rules'))
  t.match(await restore(at('rules')), { warnings: [/app\/all.*replaced the target's default/] })
  t.equal(await to.pd.getPlacement(), await from.pd.getPlacement())
  await reset()
})
