/** Reads everything that a recorded cluster holds, as its clients would, into a value that can be stored as JSON and compared. */
import { createHash } from 'node:crypto'
import { decodeBytes, encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { KvPair } from '../../src/kvproto/generated/kvrpcpb.js'
import type * as karst from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bytes, EtcdClient, text } from '../gateway/etcd/etcd-client.js'
import { OpenEndpoint } from '../gateway/open-endpoint.js'

export type Rows = [key: string, value: string][]

export interface KarstContents {
  readonly raw: Rows
  readonly otherKeyspace: Rows
  readonly txn: Rows
}

export interface EtcdKey {
  readonly key: string
  readonly value: string
  readonly lease: number
  /** The create revision, the last revision and the version. */
  readonly history: readonly number[]
}

export interface Contents extends KarstContents {
  /** A hash of all keys and values of TiDB's metadata, and of each table's rows and index entries. */
  readonly tidb: Readonly<Record<string, { readonly keys: number; readonly sha256: string }>>
  readonly etcd: readonly EtcdKey[]
}

export const otherKeyspace = 7

/** Of the API V1 keys in staged files (data-staged.ts). They are not part of `Contents`. */
export const stagedPrefix = 'staged/'

export async function rowsOfScan(
  scan: AsyncIterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>,
): Promise<Rows> {
  const rows: Rows = []
  for await (const { key, value } of scan) rows.push([text(key), text(value)])
  return rows
}

export async function karstContentsOf(
  { connect }: Pick<typeof karst, 'connect'>,
  pd: readonly string[],
): Promise<KarstContents> {
  const options = { pd: [...pd], timeoutMs: patienceMs }
  const client = await connect(options)
  const other = await connect({ ...options, keyspace: otherKeyspace })
  try {
    return {
      raw: await rowsOfScan(client.raw.scan({})),
      otherKeyspace: await rowsOfScan(other.raw.scan({})),
      txn: await client.transact(txn => rowsOfScan(txn.scan({}))),
    }
  } finally {
    await Promise.all([client.close(), other.close()])
  }
}

/** The transactional keys of API V1, which is what TiDB uses; by default all. The cluster has one store. */
export async function scanTidb(
  pdAddress: string,
  { startKey: from = bytes(''), endKey = bytes(''), keyOnly = false } = {},
): Promise<KvPair[]> {
  const endpoint = await OpenEndpoint.at(pdAddress)
  try {
    const all = [] as KvPair[]
    const version = await endpoint.timestamp()
    for (let startKey: Uint8Array = from; ;) {
      const { region, leader: peer } = await endpoint.pd.call('GetRegion', {
        header: endpoint.members.header,
        regionKey: encodeBytes(startKey),
      })
      const context = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
      const { pairs, regionError, error } = await endpoint.tikv.call('KvScan', {
        context,
        startKey,
        endKey,
        keyOnly,
        version,
        limit: 1 << 20,
      })
      if (regionError ?? error ?? pairs.find(pair => pair.error))
        throw new Error(`the scan failed: ${regionError?.message ?? 'a key is locked'}`)
      all.push(...pairs)
      if (region!.endKey.length === 0) return all
      startKey = decodeBytes(region!.endKey)!.plain
      if (endKey.length > 0 && endKey.compare(startKey) <= 0) return all
    }
  } finally {
    endpoint.close()
  }
}

/** A table's keys are `t`, its id with the sign bit flipped, and `_r` or `_i`. */
const groupOf = (key: Buffer): string =>
  key[0] === 0x74
    ? `table ${key.readBigUInt64BE(1) ^ (1n << 63n)} ${key[10] === 0x72 ? 'rows' : 'indexes'}`
    : 'metadata'

function digestsOf(pairs: readonly KvPair[]): Contents['tidb'] {
  const groups = new Map<string, string[]>()
  for (const { key, value } of pairs) {
    if (text(key).startsWith(stagedPrefix)) continue
    const name = groupOf(Buffer.from(key))
    if (!groups.has(name)) groups.set(name, [])
    groups.get(name)!.push(text(key), text(value))
  }
  return Object.fromEntries(
    [...groups].map(([name, parts]) => [
      name,
      { keys: parts.length / 2, sha256: createHash('sha256').update(JSON.stringify(parts)).digest('hex') },
    ]),
  )
}

/** A log backup task runs as soon as its cluster does, and keeps its progress in etcd keys. */
export const isLogProgress = ({ key }: EtcdKey): boolean =>
  /^\/tidb\/br-stream\/(checkpoint\/|karst-progress)/.test(key)

export async function etcdKeysOf(pdAddress: string): Promise<EtcdKey[]> {
  const etcd = new EtcdClient(pdAddress)
  const { kvs } = await etcd.kv.call('Range', { key: bytes('\0'), rangeEnd: bytes('\0') }).finally(() => {
    etcd.close()
  })
  return kvs.map(({ key, value, lease, createRevision, modRevision, version }) => ({
    key: text(key),
    value: text(value),
    lease: Number(lease),
    history: [createRevision, modRevision, version].map(Number),
  }))
}

export async function contentsOf(library: Pick<typeof karst, 'connect'>, pd: readonly string[]): Promise<Contents> {
  return {
    ...(await karstContentsOf(library, pd)),
    tidb: digestsOf(await waitFor("TiDB's keys", patienceMs, () => scanTidb(pd[0]!), 100)),
    etcd: await waitFor('the etcd keys', patienceMs, () => etcdKeysOf(pd[0]!), 100),
  }
}

/** A backup leaves out leased etcd keys and those of running servers, and a restore gives keys new revisions. */
export const asBackedUp = ({ etcd, ...rest }: Contents): object => ({
  ...rest,
  etcd: etcd
    .filter(({ key, lease }) => lease === 0 && !/^\/(tidb|topology)\//.test(key))
    // A restore leaves its mark's key behind, empty.
    .filter(({ key, value }) => key !== '/karst/unfinished-restore' || value !== '')
    .map(({ key, value }) => [key, value]),
})
