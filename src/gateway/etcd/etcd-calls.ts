import { status } from '@grpc/grpc-js'
import { copyBytes, equalBytes, utf8 } from '../../common/bytes.js'
import { readU64, writeU64 } from '../../common/ts-codec.js'
import type { PdClient } from '../../pd/api.js'
import type { KVService, ResponseHeader } from '../generated/etcdserverpb.js'
import { CallError } from '../grpc/grpc-server.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import type { MetadataStore } from '../pd/metadata-store.js'
import { callErrorOf } from '../pd/pd-calls.js'
import { savedSafePoint, savedSafePointKey } from '../pd/pd-safe-points.js'
import type { Sent } from '../grpc/proto-codec.js'

const revisionBytes = 8
const safePointKey = utf8(savedSafePointKey)
/** A transactional client polls one key here, and reads nothing any more when it gets no answer. */
const valueBytesMax = 64 << 10

const unsupported = (what: string): CallError =>
  new CallError(status.UNIMPLEMENTED, `${what} is not supported: karst's etcd API has only Range and Put of single keys`)

function checkKey(key: Uint8Array): void {
  if (key.length === 0) throw new CallError(status.INVALID_ARGUMENT, 'etcdserver: key is not provided')
}

/** Revisions are timestamps of PD: they grow, and outlive its members. A value stands behind the revision that wrote it. */
export function etcdCalls(pd: PdClient, kept: MetadataStore): UnaryCalls<KVService> {
  const header = async (): Promise<Sent<ResponseHeader> & { readonly revision: bigint }> => {
    const revision = await pd.tso(1)
    return { clusterId: pd.clusterId, memberId: 1n, revision, raftTerm: 1n }
  }
  const answered = <Request, Response>(run: (request: Request) => Promise<Response>) => (request: Request): Promise<Response> =>
    run(request).catch((error: unknown) => { throw callErrorOf(error) })
  return {
    Range: answered(async request => {
      const { key, rangeEnd, revision, keysOnly, countOnly } = request
      checkKey(key)
      if (rangeEnd.length > 0) throw unsupported('a range')
      if (revision > 0n) throw unsupported('a past revision')
      const filters = [request.minModRevision, request.maxModRevision, request.minCreateRevision, request.maxCreateRevision]
      if (filters.some(bound => bound !== 0n)) throw unsupported('a revision filter')
      const found = await kept.getEtcd(key)
      const stored = found?.subarray(revisionBytes)
      const value = equalBytes(key, safePointKey) ? await savedSafePoint(pd, stored) : stored
      if (value === undefined) return { header: await header() }
      const written = found === undefined ? 1n : readU64(found, 0)
      const kv = { key, value: keysOnly ? undefined : value, createRevision: written, modRevision: written, version: 1n }
      return { header: await header(), kvs: countOnly ? [] : [kv], count: 1n }
    }),
    Put: answered(async ({ key, value, lease, prevKv, ignoreValue, ignoreLease }) => {
      checkKey(key)
      if (lease !== 0n || ignoreLease) throw unsupported('a lease')
      if (prevKv) throw unsupported('prev_kv')
      if (ignoreValue) throw unsupported('ignore_value')
      if (value.length > valueBytesMax) throw new CallError(status.INVALID_ARGUMENT, `a value may have at most ${valueBytesMax} bytes`)
      const head = await header()
      const stored = new Uint8Array(revisionBytes + value.length)
      writeU64(stored, 0, head.revision)
      stored.set(value, revisionBytes)
      await kept.putEtcd(copyBytes(key), stored)
      return { header: head }
    }),
  }
}
