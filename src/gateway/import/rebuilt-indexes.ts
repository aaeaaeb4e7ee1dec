/**
 * Refuses a continued `br restore point` that would leave an index wrong. At the end of a run, BR drops and adds again each index that the
 * source built by ingest, which gives it a new id. BR does not record that, so a later run writes the index's entries under the old id, or
 * puts back the source's definition of the table, whose index has no entries any more. It then reports success.
 *
 * The stores keep no record either, because the target's TiDB has one: BR does not restore the source's DDL history, so the history has
 * only the target's own jobs. See docs/design/replay.md.
 */
import { isObject } from '../../common/encoding/json.js'
import type { Row } from '../../common/encoding/rows.js'
import { isCommitKind, ReplayKind } from '../../meta/files/replayed-rows.js'
import { hashFieldOf, objectOf, TidbMeta, type TxnPages } from '../../logbackup/store/tidb-meta.js'
import { tidbCodecOf } from '../../logbackup/store/task-keys.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { refuse, Refused } from '../kv/region-errors.js'
import { clientKeyOf } from './log-entries.js'

/** TiDB's job types for an index and for a primary key. */
const dropTypes: readonly unknown[] = [8, 33]
const addTypes: readonly unknown[] = [7, 32]
/** BR creates this table before it replays the log, and drops it when the run has finished. */
const checkpoint = { database: '__tidb_br_temporary_log_restore_checkpoint', table: 'cpt_metadata' } as const
/** An index entry starts with `t`, the id of its table or partition, `_i`, and the id of its index. */
const indexKey = { tableAt: 1, markAt: 9, mark: 0x5f69, indexAt: 11, bytes: 19 } as const

const idsOf = (list: unknown): unknown[] => (Array.isArray(list) ? list.filter(isObject).map(({ id }) => id) : [])

function partitionIdsOf(definition: Record<string, unknown> | undefined): unknown[] {
  const partition = definition?.['partition']
  return isObject(partition) ? idsOf(partition['definitions']) : []
}

function refuseChange(table: string, what: string): never {
  return refuse(
    `this restore cannot be continued: an earlier run rebuilt an index of ${table} under a new id, and the log changes ${what}, which ` +
      'would leave the index wrong. This cluster may now have a part of the later changes. Restore the later point into an empty ' +
      'cluster in one run, with --full-backup-storage',
  )
}

/** The tables in which a finished run has rebuilt an index. Its checks take an entry and its row for KvReplay, and throw Refused. */
export class RebuiltTables {
  /** By the table's id. It includes dropped tables, which the log may recover. */
  readonly #names = new Map<unknown, string>()
  /** The tables that exist, by their own id and by those of their partitions. */
  readonly #live = new Map<unknown, { readonly name: string; readonly indexIds: readonly unknown[] }>()

  static async read(meta: TidbMeta): Promise<RebuiltTables> {
    // Jobs and tables get their ids from one counter. The jobs of an unfinished run do not count, so that BR can resume it.
    const [runId = Infinity] = await meta.tableIds(checkpoint.database, [checkpoint.table])
    const tables = new RebuiltTables()
    const withDrop = new Set<unknown>()
    for await (const job of meta.objects('DDLJobHistory')) {
      const { id, type, schema_id: schemaId, table_id: tableId, schema_name: schema, table_name: table } = job
      if (Number(id) > runId) break
      // BR rebuilds no index of a system table, but the manual has the operator replace the primary key of one.
      if (dropTypes.includes(type) && schema !== 'mysql') withDrop.add(tableId)
      if (!addTypes.includes(type) || !withDrop.has(tableId)) continue
      const definition = await meta.object(`DB:${String(schemaId)}`, `Table:${String(tableId)}`)
      tables.#add(tableId, `${String(schema)}.${String(table)}`, definition)
    }
    return tables
  }

  #add(tableId: unknown, name: string, definition: Record<string, unknown> | undefined): void {
    this.#names.set(tableId, name)
    if (definition === undefined) return
    const table = { name, indexIds: idsOf(definition['index_info']) }
    for (const id of [tableId, ...partitionIdsOf(definition)]) this.#live.set(id, table)
  }

  /** The definition of such a table cannot change, so an index id that it lacks is the old id of a rebuilt index. */
  checkData(entry: Row, row: Row): void {
    if (this.#live.size === 0 || !isCommitKind(row.value[0]!)) return
    const key = clientKeyOf(entry.key)!
    if (key[0] !== 0x74 || key.length < indexKey.bytes) return
    const view = new DataView(key.buffer, key.byteOffset, key.length)
    if (view.getUint16(indexKey.markAt) !== indexKey.mark) return
    const idAt = (at: number): number => Number(view.getBigUint64(at) - (1n << 63n))
    const table = this.#live.get(idAt(indexKey.tableAt))
    if (table !== undefined && !table.indexIds.includes(idAt(indexKey.indexAt))) refuseChange(table.name, 'its entries')
  }

  /** A long value alone changes nothing, and BR also sends some from before the interval. So it is the commit record that counts. */
  checkSchema(entry: Row, row: Row): void {
    if (this.#names.size === 0) return
    const tableId = Number(/^Table:(\d+)$/.exec(hashFieldOf(clientKeyOf(entry.key)!) ?? '')?.[1])
    const kind = row.value[0]
    const isPut = kind === ReplayKind.put || kind === ReplayKind.longPut
    // After EXCHANGE PARTITION, the table's id shows only in the definition of another table.
    const ids = isPut ? [tableId] : kind === ReplayKind.value ? partitionIdsOf(objectOf(entry.value)) : []
    for (const id of ids) {
      const name = this.#names.get(id)
      if (name !== undefined) refuseChange(name, "the table's definition")
    }
  }
}

/** Reads the DDL history once for each version of the schema. Every DDL job raises that, and so does BR after the schema keys. */
export class RebuiltIndexes {
  readonly #meta: TidbMeta
  #known: { readonly version: string | undefined; readonly tables: Promise<RebuiltTables> } | undefined

  constructor(pages: TxnPages, v1Keys: V1Keys | undefined) {
    this.#meta = new TidbMeta(pages, tidbCodecOf(v1Keys !== undefined), 'latest')
  }

  /** @throws Refused with ServerIsBusy, at which BR tries again */
  async tables(): Promise<RebuiltTables> {
    try {
      const version = await this.#meta.string('SchemaVersionKey')
      if (this.#known === undefined || this.#known.version !== version)
        this.#known = { version, tables: RebuiltTables.read(this.#meta) }
      return await this.#known.tables
    } catch (error) {
      this.#known = undefined
      const reason = `cannot read TiDB's schema: ${(error as Error).message}`
      throw new Refused({ kind: 'ServerIsBusy', reason, backoffMs: 1_000 })
    }
  }
}
