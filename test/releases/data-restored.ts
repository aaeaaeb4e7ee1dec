/**
 * A large backup, whose manifest is in pieces and whose log has a later keyspace, and the cluster into which the release restored it. A
 * program has saved a lock and a watch position in each of the two histories.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KarstClient } from '../../src/index.js'
import type * as clusterAccess from '../../src/verify/cluster-access.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { pack } from './archive.js'
import { productOf, products, watchFirstJob } from './data-tenants.js'
import { Nodes, pinnedNodeOf } from './nodes.js'
import { libraryOf, moduleOf, type ReleaseName } from './releases.js'
import type { Rows } from './stored-contents.js'

/** What the program of the keyspace `late` saved in one history. */
export interface Saved {
  readonly fence: { readonly name: string; readonly token: string }
  /** Of a watch of `job/`, after `job/1`, which was committed together with `job/2`. */
  readonly position: string
  readonly ts: string
}

/** restored.json */
export interface RecordedRestore {
  readonly source: Saved
  readonly target: Saved
  readonly atMs: number
}

/** Each is in a region of its own, so the backup has two sections. */
export const regionRows: Rows = Array.from({ length: 260 }, (_, at) => [`region/${1_000 + at}`, `row ${at}`])

export const plainProducts = { ...products, alterable: false, indexes: { byPrice: { columns: ['price'] } } } as const

/** The lock is renewed only after the recording has ended. */
async function save(client: KarstClient, lockName: string): Promise<Saved> {
  const fence = (await client.lock(lockName, { ttlMs: 3_600_000 })).toJSON()
  return { fence, position: await watchFirstJob(client), ts: String(await client.pd.tso(1)) }
}

export async function recordRestore(release: ReleaseName, root: string, home: string): Promise<void> {
  const plan = (folder: string): Promise<Nodes> =>
    Nodes.plan(folder, {
      pd: 1,
      stores: 1,
      pdArgs: ['--set', 'replication.max-replicas=1', '--set', 'schedule.merge-schedule-limit=0'],
      storeArgs: ['--set', 'storage.reserve-space=0B'],
      node: pinnedNodeOf(root),
    })
  mkdirSync(join(home, 'source'))
  const library = await libraryOf(root)
  const cli = new CliSession(root, home)
  const running: Nodes[] = []
  const clients: KarstClient[] = []
  const start = async (folder: string): Promise<Nodes> => {
    running.push(await plan(folder))
    await running.at(-1)!.start(root)
    return running.at(-1)!
  }
  const karst = ({ pdAddresses }: Nodes, ...args: string[]): Promise<string> =>
    cli.mustRun([...args, '--pd', pdAddresses.join()])
  const clientOf = async ({ pdAddresses }: Nodes, keyspace: string | number): Promise<KarstClient> => {
    clients.push(await library.connect({ pd: [...pdAddresses], keyspace, timeoutMs: patienceMs }))
    return clients.at(-1)!
  }
  try {
    const source = await start(join(home, 'source'))
    // This tree's client refuses the servers of a release before the previous one.
    const { connectTo, engineKeyOfText, splitAt } = await moduleOf<typeof clusterAccess>(
      root,
      'src/verify/cluster-access.js',
    )
    const connection = connectTo(source.pdAddresses, patienceMs)
    const boundaries = regionRows.map(([key]) => engineKeyOfText(key))
    await splitAt(connection, boundaries).finally(() => connection.close())
    await (await clientOf(source, 0)).raw.batchPut(regionRows)
    await karst(source, 'backup', 'create', join(home, 'backups'), '--continuous')
    await karst(source, 'ctl', 'keyspace', 'create', 'late')
    const late = await clientOf(source, 'late')
    const table = await library.openTable(late, plainProducts)
    await late.transact(txn => table.insert(txn, [1, 2].map(productOf)))
    const saved = await save(late, 'source')
    await karst(source, 'backup', 'stop')
    await source.kill()

    const target = await start(home)
    await karst(target, 'backup', 'restore', 'backups', '--to', 'latest')
    // As in data-folders.ts, the restore is in RocksDB, and the later writes only in the Raft log.
    for (const node of [...target.stores, ...target.pd]) await node.stop()
    await target.start(root)
    const recorded: RecordedRestore = {
      source: saved,
      target: await save(await clientOf(target, 'late'), 'target'),
      atMs: Date.now(),
    }
    writeFileSync(join(home, 'restored.json'), JSON.stringify(recorded))
  } finally {
    // The nodes end first, because closing the clients would release the locks.
    await Promise.all(running.map(nodes => nodes.kill()))
    await Promise.all([cli.close(), ...clients.map(client => client.close())])
  }
  pack(`${release}-restored`, home, /^(pd-|store-|backups\/|restored\.json$)/)
}
