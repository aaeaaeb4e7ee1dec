/** The steps that SQL cannot express. They use the store's own protocols, on the keys of a seed's tables. */
import assert from 'node:assert/strict'
import type { Ts } from '../../../../src/common/ids.js'
import type { Cluster } from '../../../../src/server/cluster.js'
import type { Connection } from '../../../../src/client/connect/connection.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { OpenEndpoint } from '../../../gateway/open-endpoint.js'
import { scanTidb } from '../../../releases/stored-contents.js'

/** More than the tables, partitions and DDL jobs of one seed take. TiDB's own tables have far lower or far higher ids. */
const seedIdsMax = 1_000n
const deleteOp = 1

function tablePrefix(id: bigint): Buffer {
  const prefix = Buffer.alloc(9, 't')
  prefix.writeBigUInt64BE(id ^ (1n << 63n), 1)
  return prefix
}

export class StoreSteps {
  readonly #cluster: Cluster
  readonly #endpoint: OpenEndpoint
  readonly #connection: Connection
  readonly #range: { readonly startKey: Buffer; readonly endKey: Buffer }
  #locked = { startVersion: 0n, keys: [] as Uint8Array[] }

  private constructor(cluster: Cluster, endpoint: OpenEndpoint, firstTableId: bigint) {
    this.#cluster = cluster
    this.#endpoint = endpoint
    this.#connection = cluster.connection({ timeoutMs: patienceMs })
    this.#range = { startKey: tablePrefix(firstTableId), endKey: tablePrefix(firstTableId + seedIdsMax) }
  }

  static async open(cluster: Cluster, firstTableId: bigint): Promise<StoreSteps> {
    return new StoreSteps(cluster, await OpenEndpoint.at(cluster.pdAddresses[0]!), firstTableId)
  }

  /** Repeats a request while the key's region is changing. */
  #inRegion<Response extends { readonly regionError?: unknown }>(
    key: Uint8Array,
    send: (context: Awaited<ReturnType<OpenEndpoint['contextOf']>>) => Promise<Response>,
  ): Promise<Response> {
    return waitFor('the region of a key', patienceMs, async () => {
      const response = await send({ ...(await this.#endpoint.contextOf(key)), apiVersion: 0 })
      return response.regionError === undefined ? response : undefined
    })
  }

  /**
   * An open transaction of TiDB has only pessimistic locks, which readers ignore. These locks make a reader check the transaction,
   * and then roll it back or repeat its request past them. Keys that another transaction has locked are left out.
   * @returns the number of locks
   */
  async prewrite(fractions: readonly number[], isExpired: boolean): Promise<number> {
    const pairs = await waitFor('the keys', patienceMs, () =>
      scanTidb(this.#cluster.pdAddresses[0]!, { ...this.#range, keyOnly: true }),
    )
    const { startVersion, keys } = (this.#locked = {
      startVersion: await this.#endpoint.timestamp(),
      keys: [] as Uint8Array[],
    })
    for (const { key } of new Set(fractions.flatMap(fraction => pairs[Math.floor(fraction * pairs.length)] ?? []))) {
      const { errors } = await this.#inRegion(key, context =>
        this.#endpoint.tikv.call('KvPrewrite', {
          context,
          mutations: [{ op: deleteOp, key }],
          primaryLock: keys[0] ?? key,
          startVersion,
          minCommitTs: startVersion + 1n,
          lockTtl: isExpired ? 1n : 600_000n,
        }),
      )
      if (errors.length === 0) keys.push(key)
    }
    return keys.length
  }

  async rollback(): Promise<void> {
    const { startVersion, keys } = this.#locked
    for (const key of keys.splice(0)) {
      const { error } = await this.#inRegion(key, context =>
        this.#endpoint.tikv.call('KvBatchRollback', { context, startVersion, keys: [key] }),
      )
      assert.equal(error, undefined)
    }
  }

  /** Returns when the store refuses reads below the safe point, and has compacted all its files. */
  async collect(safePoint: bigint): Promise<void> {
    const key = this.#range.startKey
    await waitFor('the safe point', patienceMs, async () => {
      await this.#connection.pd.raiseSafePoint(safePoint as Ts)
      const { error } = await this.#inRegion(key, context =>
        this.#endpoint.tikv.call('KvGet', { context, key, version: safePoint - 1n }),
      )
      return error
    })
    const channel = this.#connection.channel(this.#cluster.stores[0]!.address)
    const compact = async (isPoll: boolean): Promise<number> => {
      const all = new Uint8Array(0)
      const response = await channel.call('CompactRange', { start: all, end: all, isPoll }, { timeoutMs: patienceMs })
      assert.ok(response.answered && response.result.ok, 'the store refused to compact')
      return response.result.value.pending
    }
    await compact(false)
    await waitFor('the compaction', patienceMs, async () => (await compact(true)) === 0 || undefined)
  }

  /** Deletes the keys of the dropped tables, as TiDB's GC would ten minutes later. */
  async destroy(): Promise<void> {
    await this.#endpoint.tikv.call('UnsafeDestroyRange', this.#range)
  }

  close(): void {
    this.#endpoint.close()
    this.#connection.close()
  }
}
