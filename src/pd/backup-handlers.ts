/** PD's part of backup and restore: the etcd keys that outlive a cluster, and moving timestamps forward. */
import { textKey, utf8 } from '../common/encoding/bytes.js'
import type { ServerError } from '../common/errors.js'
import { physicalOf } from '../common/ids.js'
import { parseRestoreRecord, restoreLost, restoreRecordKey, runNumberOf } from '../meta/files/restore-record.js'
import { err, ok } from '../common/result.js'
import { PackedRows } from '../common/encoding/rows.js'
import type { RpcHandler } from '../transport/api.js'
import type { RpcName, RpcResult } from '../wire/messages.js'
import { CompareTarget, type KeyValue } from './core/etcd/types.js'
import { EtcdError } from './etcd/etcd-error.js'
import { compareOf, deleteOp, putOp, readKeys } from './etcd/operations.js'
import type { Leadership } from './leadership.js'
import type { MemberNode } from './member-node.js'

type OfLeader<N extends RpcName> = (leadership: Leadership, ...rest: Parameters<RpcHandler<N>>) => void

/** Timestamps cannot move back, so a backup from a cluster with a wrong clock must not move them far. */
const advanceMsMax = 24 * 3_600_000
/** The etcd prefixes that backups skip, because TiDB rebuilds them at startup: its servers, owners, schema version and GC safe point. */
const runtimePrefixes = /^\/(keyspaces\/tidb|tidb|topology)\//
/** A page ends with the key that takes it past this size. A restore writes a page's keys one by one, within one request's timeout. */
const page = { bytes: 4 << 20, keys: 512 } as const

export function etcdErrorOf(error: unknown): ServerError {
  const reason = (error as Error).message
  const isBrief = error instanceof EtcdError && error.status === 'UNAVAILABLE'
  return isBrief ? { kind: 'ServerIsBusy', reason, backoffMs: 100 } : { kind: 'OtherFailure', reason }
}

export const pdExport =
  (node: MemberNode): OfLeader<'PdExport'> =>
  (_leadership, { after }, respond) => {
    readKeys(node.etcd, { key: Uint8Array.from([...after, 0]), rangeEnd: Uint8Array.of(0) }).then(
      ({ kvs }) => {
        const kept: KeyValue[] = []
        let bytes = 0
        for (const kv of kvs) {
          if (kv.lease !== 0n || runtimePrefixes.test(textKey(kv.key.subarray(0, 16)))) continue
          if (kv.value.length === 0 && textKey(kv.key) === restoreRecordKey) continue
          bytes += kv.key.length + kv.value.length
          if (kept.push(kv) === page.keys || bytes >= page.bytes) break
        }
        respond(ok({ rows: PackedRows.of(kept) }))
      },
      (error: unknown) => {
        respond(err(etcdErrorOf(error)))
      },
    )
  }

export const pdIngest =
  (node: MemberNode): OfLeader<'PdIngest'> =>
  ({ tso }, { afterTs, rows, restoreRun }, respond) => {
    const aheadMs = physicalOf(afterTs) - Math.max(node.env.clock.wallMs(), tso.physicalMs)
    if (aheadMs > advanceMsMax) {
      const reason = `timestamp ${afterTs} is ${Math.round(aheadMs / 3_600_000)} h ahead of PD, at most 24 h: check both clusters' clocks`
      return respond(err({ kind: 'InvalidArgument', reason }))
    }
    tso.advanceTo(physicalOf(afterTs) + 1)
    const putAll = async (): Promise<RpcResult<'PdIngest'>> => {
      const value = node.state.etcd.history.get(restoreRecordKey)?.value
      const record = parseRestoreRecord(value)
      // A member that has lost the leadership forwards the remaining puts, so each depends on the restore's record.
      const own = record !== undefined && runNumberOf(record) === restoreRun
      const compare = own
        ? [compareOf({ key: utf8(restoreRecordKey), target: CompareTarget.value, value: value! })]
        : []
      for (const row of rows.unpack()) {
        if (restoreRun !== undefined && !own) return err(restoreLost)
        const endsRestore = row.value.length === 0 && textKey(row.key) === restoreRecordKey
        const success = [(endsRestore ? deleteOp : putOp)(row)]
        if (!(await node.etcd.txn({ compare, success, failure: [] })).succeeded) return err(restoreLost)
      }
      return ok({})
    }
    putAll().then(respond, (error: unknown) => {
      respond(err(etcdErrorOf(error)))
    })
  }
