/**
 * Two more clusters of a release, each killed while its continuous backup was running. `continuous` has no keys. `encrypted` has
 * encrypted data folders, with two data keys each, and an encrypted backup location.
 */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KarstClient } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { pack } from './archive.js'
import { writeRows } from './data-folders.js'
import { readStagedRows, stageFiles } from './data-staged.js'
import { writeEtcdKeys } from './data-tikv.js'
import { encryptionSettings, Nodes, pinnedNodeOf, setFlags, writeMasterKey } from './nodes.js'
import { isSince, libraryOf, type ReleaseName } from './releases.js'
import { contentsOf, type Contents, type Rows } from './stored-contents.js'

export const loggedKinds = ['continuous', 'encrypted'] as const
export type LoggedKind = (typeof loggedKinds)[number]

/** PD keeps the task's absolute path. This one is valid wherever the recording is unpacked, for a process that works in that folder. */
export const location = '/proc/self/cwd/backups'
export const keyFlags = (kind: LoggedKind): string[] => (kind === 'encrypted' ? ['--key-file', 'backup.key'] : [])

/** What the release itself read at a timestamp, while nothing was being written. */
export interface Point {
  readonly after: string
  readonly ts: string
  readonly contents: Contents
  readonly staged: Rows
}

/** points.json */
export interface RecordedLog {
  readonly log: string
  readonly base: string
  /** The log has reached all of these. The first has the rows of the base. */
  readonly points: readonly Point[]
  /** After one more transaction, just before the kill. */
  readonly last: Point
  readonly atMs: number
}

const txnEngineKey = (key: string): Uint8Array => encodeBytes(Buffer.from(`x\0\0\0${key}`))

export async function recordLoggedCluster(
  kind: LoggedKind,
  release: ReleaseName,
  root: string,
  home: string,
): Promise<void> {
  const encryption = kind === 'encrypted' ? setFlags(encryptionSettings(writeMasterKey(home))) : []
  if (kind === 'encrypted')
    writeFileSync(join(home, 'backup.key'), `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  const nodes = await Nodes.plan(home, {
    pd: 1,
    stores: 1,
    pdArgs: ['--set', 'replication.max-replicas=1', ...encryption],
    storeArgs: ['--labels', 'zone=a', '--set', 'storage.reserve-space=0B', ...encryption],
    ...(kind === 'encrypted' && isSince(release, '2f1d7745') && { node: pinnedNodeOf(root) }),
  })
  const library = await libraryOf(root)
  const cli = new CliSession(root, home)
  const pd = nodes.pdAddresses[0]!
  const karst = async <T>(...args: string[]): Promise<T> =>
    JSON.parse(await cli.mustRun([...args, '--pd', pd, '--json'])) as T
  let client: KarstClient | undefined
  const put = (...rows: Rows): Promise<void> =>
    client!.transact(async txn => {
      for (const [key, value] of rows) await txn.put(key, value)
    })
  const pointAfter = async (after: string): Promise<Point> => ({
    after,
    ts: String(await client!.pd.tso(1)),
    contents: await contentsOf(library, nodes.pdAddresses),
    staged: await readStagedRows(pd),
  })
  const untilLogged = async (): Promise<void> => {
    const now = await client!.pd.tso(1)
    const isLogged = async (): Promise<true | undefined> => {
      const { task } = await karst<{ task: { checkpointTs?: string } }>('backup', 'status')
      return BigInt(task.checkpointTs ?? 0) > now || undefined
    }
    await waitFor('the log', patienceMs, isLogged, 500)
  }
  try {
    await nodes.start(root)
    client = await library.connect({ pd: [pd], timeoutMs: patienceMs })
    await writeRows(root, nodes, 'first')
    await put(['destroyed/in the base', 'first'])
    await writeEtcdKeys(pd, 'first')
    await karst('ctl', 'region', 'split', '--key', 't/05', '--mode', 'txn')
    const create = ['backup', 'create', location, '--continuous', ...keyFlags(kind)]
    const { log, name: base } = await karst<{ log: string; name: string }>(...create)
    const points = [await pointAfter('the base')]
    await put(['destroyed/in the log', 'z'.repeat(5_000)], ['t/03', 'between'])
    points.push(await pointAfter('a transaction'))
    await client.destroyRange({ start: txnEngineKey('destroyed/'), end: txnEngineKey('destroyed0') })
    await untilLogged()
    points.push(await pointAfter('a range destruction'))

    // As in data-folders.ts, the first phase is in RocksDB, and the second only in the Raft log.
    for (const node of [...nodes.stores, ...nodes.pd]) await node.stop()
    await nodes.start(root)
    if (kind === 'encrypted') await karst('ctl', 'encryption', 'rotate')
    await writeRows(root, nodes, 'second')
    await writeEtcdKeys(pd, 'second')
    await stageFiles(pd, home)
    await untilLogged()
    points.push(await pointAfter('a restart, a delete and an ingest'))
    await untilLogged()
    await put(['unlogged', 'last'])
    const recorded: RecordedLog = { log, base, points, last: await pointAfter('the end'), atMs: Date.now() }
    writeFileSync(join(home, 'points.json'), JSON.stringify(recorded))
  } finally {
    await Promise.all([nodes.kill(), cli.close(), client?.close()])
  }
  pack(`${release}-${kind}`, home, /^(pd-|store-|backups\/|\w+\.(json|key)$)/)
}
