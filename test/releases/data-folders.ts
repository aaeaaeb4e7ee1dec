/** Data folders of released versions: what is written into them and packed into data/RELEASE.json.gz. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { pack } from './archive.js'
import { stageFiles } from './data-staged.js'
import { writeEtcdKeys, writeTidbDatabase } from './data-tikv.js'
import { Nodes, pinnedNodeOf } from './nodes.js'
import { isSince, libraryOf, releases, type ReleaseName } from './releases.js'
import { contentsOf, otherKeyspace, type Contents, type Rows } from './stored-contents.js'

/** One PD member and one store, at the ports that the folders remember. They lie below the range that other tests draw from. */
export const planNodes = (release: ReleaseName, home: string, node = process.execPath): Promise<Nodes> =>
  Nodes.plan(home, {
    pd: 1,
    stores: 1,
    firstPort: 9_400 + 10 * releases.indexOf(release),
    pdArgs: ['--set', 'replication.max-replicas=1'],
    storeArgs: ['--labels', 'zone=a', '--set', 'storage.reserve-space=0B'],
    hasNodes: isSince(release, 'f6f19e09'),
    node,
  })

export type Phase = 'first' | 'second'

/** contents.json, from e0780dfb on: the backup that ended each phase, and what the release itself read then. */
export type RecordedPhases = Record<
  Phase,
  { readonly backup: string; readonly atMs: number; readonly contents: Contents }
>

const rowsOf = (prefix: string, count: number, value: string): Rows =>
  Array.from({ length: count }, (_, at) => [`${prefix}/${String(at).padStart(2, '0')}`, `${value}-${at}`])

export const ttlSeconds = 30 * 365 * 86_400

/** The rows that a folder must still have, in key order. Changing them means recording every release again. */
export const expected = {
  raw: [
    ...rowsOf('a', 30, 'first').slice(1),
    ['large', 'x'.repeat(20_000)],
    ...rowsOf('m', 10, 'second'),
    ['ttl', 'expires'],
    ...rowsOf('z', 30, 'second'),
  ] as Rows,
  otherKeyspace: rowsOf('other', 3, 'first'),
  /** From 290b2f5 on. */
  txn: [['long', 'y'.repeat(5_000)], ...rowsOf('t', 10, 'second').slice(1)] as Rows,
}

export async function writeRows(root: string, nodes: Nodes, phase: Phase): Promise<void> {
  const { connect } = await libraryOf(root)
  const options = { pd: [...nodes.pdAddresses], timeoutMs: patienceMs }
  const client = await connect(options)
  const other = await connect({ ...options, keyspace: otherKeyspace })
  const { raw } = client
  await raw.batchPut([...rowsOf('m', 10, phase), ...rowsOf('z', 30, phase)])
  if (phase === 'first') {
    await raw.batchPut([...rowsOf('a', 30, phase), ...rowsOf('deleted', 5, phase)])
    await raw.put('ttl', 'expires', { ttlSeconds })
    await other.raw.batchPut(expected.otherKeyspace)
  } else {
    await raw.put('large', 'x'.repeat(20_000))
    await raw.delete('a/00')
    await raw.deleteRange({ prefix: 'deleted/' })
  }
  if ('transact' in client) {
    await client.transact(async txn => {
      for (const [key, value] of rowsOf('t', 10, phase)) await txn.put(key, value)
      await (phase === 'first' ? txn.put('long', 'y'.repeat(5_000)) : txn.delete('t/00'))
    })
  }
  await Promise.all([client.close(), other.close()])
}

/** Writes in two phases. The first ends with a clean stop and is in RocksDB; the second ends with SIGKILL and is only in the raft log. */
export async function recordDataFolders(release: ReleaseName, root: string, home: string): Promise<void> {
  const nodes = await planNodes(release, home, isSince(release, '2f1d7745') ? pinnedNodeOf(root) : undefined)
  const cli = new CliSession(root, home)
  const karst = (...args: string[]): Promise<string> => cli.mustRun([...args, '--pd', nodes.pdAddresses.join()])
  const phases: Partial<RecordedPhases> = {}
  const endPhase = async (phase: Phase, ...flags: string[]): Promise<void> => {
    if (!isSince(release, 'e0780dfb')) return
    await writeEtcdKeys(nodes.pdAddresses[0]!, phase)
    const tables = await writeTidbDatabase(nodes.pdAddresses, join(home, 'tidb'), phase)
    // The hold lets a later release add an incremental backup.
    const { name } = JSON.parse(await karst('backup', 'create', 'backups', '--hold', '1h', '--json', ...flags)) as {
      name: string
    }
    const contents = await contentsOf(await libraryOf(root), nodes.pdAddresses)
    for (const [id, count] of tables)
      assert.equal(contents.tidb[`table ${id} rows`]?.keys, count, `rows of table ${id}`)
    phases[phase] = { backup: name, atMs: Date.now(), contents }
    writeFileSync(join(home, 'contents.json'), JSON.stringify(phases))
  }
  try {
    const [, ready] = await nodes.start(root)
    const [store] = (ready!.stores as Record<string, unknown>[] | undefined) ?? [ready]
    await writeRows(root, nodes, 'first')
    await karst('ctl', 'region', 'split', '--key', 'm')
    if (isSince(release, '290b2f5')) {
      await karst('ctl', 'store', 'label', String(store!.storeId), 'rack=r1')
      await nodes.pd[0]!.fetch('/pd/api/v1/config', {
        method: 'POST',
        body: '{"max-store-down-time": "2h", "merge-schedule-limit": 0}',
      })
    }
    await endPhase('first')
    for (const node of [...nodes.stores, ...nodes.pd]) await node.stop()
    await nodes.start(root)
    await karst('ctl', 'region', 'split', '--key', 'z')
    await writeRows(root, nodes, 'second')
    await endPhase('second', '--incremental')
    if (isSince(release, 'f6f19e09')) await stageFiles(nodes.pdAddresses[0]!, home)
  } finally {
    await Promise.all([nodes.kill(), cli.close()])
  }
  pack(release, home, /^(pd-|store-|node-|backups\/|(contents|staged)\.json$)/)
}
