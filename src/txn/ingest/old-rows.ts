import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import { ok } from '../../common/result.js'
import { PackedRows } from '../../common/encoding/rows.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'

interface OldRowsPorts {
  readonly store: Pick<StoreApi, 'safePoint'>
  readonly random: Random
  /** Writes the rows through the Raft log. It returns a WriteConflict instead of writing under a newer change. */
  readonly write: RpcHandler<'KvIngest'>
  readonly stage: RpcHandler<'StageRows'>
  /** Must accept versions under a Delete at or below the safe point, as a resumed restore has them. */
  readonly ingest: RpcHandler<'IngestFiles'>
}

/**
 * Serves KvIngest. A version at or below the GC safe point, or under a newer change, may meet records that only some replicas have
 * collected. A plain write would give each replica a result of its own, so these rows are ingested as a file.
 */
export function ingestRows({ store, random, write, stage, ingest }: OldRowsPorts): RpcHandler<'KvIngest'> {
  return (request, respond, rpc) => {
    const { context, commitTs, rows, deletes } = request
    const asFile = (): void => {
      const fileId = Uint8Array.from({ length: 16 }, () => random.below(256))
      stage(
        { context, fileId, sequence: 0, commitTs, ...sorted(request), isLast: true },
        staged => {
          if (!staged.ok) return respond(staged)
          ingest({ context, fileIds: [fileId] }, result => respond(result.ok ? ok({ errors: [] }) : result), rpc)
        },
        rpc,
      )
    }
    const isOld = commitTs !== tsZero && commitTs <= store.safePoint && rows.length + deletes.length > 0
    if (isOld) return asFile()
    write(
      request,
      result => (result.ok && result.value.errors[0]?.kind === 'WriteConflict' ? asFile() : respond(result)),
      rpc,
    )
  }
}

/** The puts and deletes in key order. The last row of a key wins, and deletes come after puts. */
function sorted({ rows, deletes }: Requests['KvIngest']): Pick<Requests['StageRows'], 'rows' | 'isDelete'> {
  const all = [
    ...rows.unpack().map(row => ({ ...row, flag: 0 })),
    ...deletes.map(key => ({ key, value: emptyBytes, flag: 1 })),
  ]
  all.sort((left, right) => compareBytes(left.key, right.key))
  const last = all.filter(({ key }, at) => at + 1 === all.length || compareBytes(key, all[at + 1]!.key) !== 0)
  return { rows: PackedRows.of(last), isDelete: Uint8Array.from(last, ({ flag }) => flag) }
}
