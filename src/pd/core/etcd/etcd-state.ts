import { unreachable } from '../../../common/assert.js'
import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { err, ok, type Result } from '../../../common/result.js'
import { afterAllKeys, keyText } from '../key-text.js'
import { KeyHistory, sizeOf, spanOf } from './key-history.js'
import { holds, readRange } from './queries.js'
import {
  etcdFailures,
  etcdLimits,
  type DeleteRequest,
  type DeleteResponse,
  type EtcdCommand,
  type EtcdFailure,
  type EtcdOutcome,
  type ImportedKey,
  type KeyRange,
  type PutRequest,
  type PutResponse,
  type RequestOp,
  type ResponseOp,
  type TxnRequest,
  type TxnResponse,
} from './types.js'

export type EtcdResult = Result<EtcdOutcome, EtcdFailure>

export interface Lease {
  readonly ttlSeconds: number
  /** The lease's version, which changes with each grant and renewal. */
  stamp: number
  /** The attached keys, as text. */
  readonly names: Set<string>
}

/** What a transaction will do. All its comparisons, nested ones too, see the store as it was before the transaction. */
interface Plan {
  readonly outcomes: Map<TxnRequest, boolean>
  keysVisited: number
  growthBytes: number
  newKeys: number
}

/** etcd's key-value store and leases, as part of PD's replicated state. It has no clock: the leader proposes each expiry. */
export class EtcdState {
  readonly history = new KeyHistory()
  readonly #leases = new Map<bigint, Lease>()
  #stamp = 0
  #isImported = false

  get leases(): ReadonlyMap<bigint, Readonly<Lease>> {
    return this.#leases
  }
  /** Whether the keys in the stores have been imported (gateway/etcd/migrations). */
  get isImported(): boolean {
    return this.#isImported
  }
  get isUntouched(): boolean {
    return !this.#isImported && this.#stamp === 0 && this.history.revision === 1n && this.history.compactRevision === 0n
  }

  /** @param command  owns its bytes; a transaction has passed `checkTxn` */
  apply(command: EtcdCommand): EtcdResult {
    switch (command.kind) {
      case 'txn':
        return this.txn(command.txn)
      case 'compact':
        return this.#compact(command.revision)
      case 'grant':
        return this.#grant(command.id, command.ttlSeconds)
      case 'renew':
        return this.#renew(command.id)
      case 'revoke':
        return this.#revoke(command.id)
      case 'expire':
        return this.#leases.get(command.id)?.stamp === command.stamp ? this.#revoke(command.id) : this.#done()
      case 'import':
        return this.#import(command.keys, command.revision, command.isLast)
      case 'barrier':
        return this.#done()
      default:
        return unreachable(command, 'etcd command')
    }
  }

  #done(more?: Omit<EtcdOutcome, 'revision'>): EtcdResult {
    return ok({ revision: this.history.revision, ...more })
  }

  /** Applies all of a transaction or nothing. One without writes changes nothing, and need not go through the log. */
  txn(txn: TxnRequest): EtcdResult {
    const plan: Plan = { outcomes: new Map(), keysVisited: 0, growthBytes: 0, newKeys: 0 }
    const failure = this.#plan(txn, plan)
    if (failure !== undefined) return err(failure)
    if (plan.growthBytes > 0 && this.history.liveBytes + plan.growthBytes > etcdLimits.liveBytesMax)
      return err(etcdFailures.noSpace)
    if (plan.newKeys > 0 && this.history.liveKeys + plan.newKeys > etcdLimits.liveKeysMax)
      return err(etcdFailures.noSpace)
    const before = this.history.revision
    const response = this.#run(txn, plan, before + 1n)
    if (this.history.revision > before) this.history.trim()
    return this.#done({ txn: response })
  }

  #plan(txn: TxnRequest, plan: Plan): EtcdFailure | undefined {
    let failure: EtcdFailure | undefined
    const succeeded = txn.compare.every(
      compare => (failure = this.#visit(compare, plan)) === undefined && holds(this.history, compare),
    )
    plan.outcomes.set(txn, succeeded)
    for (const op of succeeded ? txn.success : txn.failure) failure ??= this.#planOp(op, plan)
    return failure
  }

  #planOp(
    { requestRange: range, requestPut: put, requestDeleteRange, requestTxn }: RequestOp,
    plan: Plan,
  ): EtcdFailure | undefined {
    if (requestTxn !== undefined) return this.#plan(requestTxn, plan)
    if (put === undefined) {
      if (range !== undefined && range.revision > this.history.revision) return etcdFailures.futureRevision
      if (range !== undefined && range.revision > 0n && range.revision < this.history.compactRevision)
        return etcdFailures.compacted
      return this.#visit((range ?? requestDeleteRange)!, plan)
    }
    const known = this.history.get(keyText(put.key))
    if (known === undefined && (put.ignoreValue || put.ignoreLease)) return etcdFailures.keyNotFound
    if (put.lease !== 0n && !this.#leases.has(put.lease)) return etcdFailures.leaseNotFound
    if (known === undefined) plan.newKeys++
    if (!put.ignoreValue) plan.growthBytes += sizeOf(put) - sizeOf(known)
    return undefined
  }

  #visit(range: KeyRange, plan: Plan): EtcdFailure | undefined {
    plan.keysVisited += this.history.width(spanOf(range))
    if (plan.keysVisited <= etcdLimits.txnKeysMax) return undefined
    const message = `etcdserver: the ranges of the transaction span more than ${etcdLimits.txnKeysMax} keys: split it into several`
    return { status: 'RESOURCE_EXHAUSTED', message }
  }

  #run(txn: TxnRequest, plan: Plan, revision: bigint): TxnResponse {
    const succeeded = plan.outcomes.get(txn)!
    const responses = (succeeded ? txn.success : txn.failure).map((op): ResponseOp => {
      if (op.requestRange !== undefined) return { responseRange: readRange(this.history, op.requestRange) }
      if (op.requestPut !== undefined) return { responsePut: this.#put(op.requestPut, revision) }
      if (op.requestDeleteRange !== undefined)
        return { responseDeleteRange: this.#delete(op.requestDeleteRange, revision) }
      // etcd leaves the header of a nested transaction empty.
      return { responseTxn: { ...this.#run(op.requestTxn!, plan, revision), header: { revision: 0n } } }
    })
    return { header: { revision: this.history.revision }, succeeded, responses }
  }

  #put(put: PutRequest, revision: bigint): PutResponse {
    const name = keyText(put.key)
    const known = this.history.get(name)
    // The transaction may have deleted the key since it was planned.
    const lease = put.ignoreLease ? (known?.lease ?? 0n) : put.lease
    this.#leases.get(known?.lease ?? 0n)?.names.delete(name)
    this.#leases.get(lease)?.names.add(name)
    this.history.append({
      key: known?.key ?? put.key,
      value: put.ignoreValue ? (known?.value ?? put.value) : put.value,
      createRevision: known?.createRevision ?? revision,
      modRevision: revision,
      version: (known?.version ?? 0n) + 1n,
      lease,
    })
    return { header: { revision }, prevKv: put.prevKv ? known : undefined }
  }

  #delete(request: DeleteRequest, revision: bigint): DeleteResponse {
    const found = this.history.range(spanOf(request))
    for (const { key, lease } of found) {
      this.#leases.get(lease)?.names.delete(keyText(key))
      this.history.delete(key, revision)
    }
    return {
      header: { revision: this.history.revision },
      deleted: BigInt(found.length),
      prevKvs: request.prevKv ? found : [],
    }
  }

  #compact(revision: bigint): EtcdResult {
    if (revision <= this.history.compactRevision) return err(etcdFailures.compacted)
    if (revision > this.history.revision) return err(etcdFailures.futureRevision)
    this.history.compact(revision)
    return this.#done()
  }

  #grant(id: bigint, ttlSeconds: number): EtcdResult {
    if (this.#leases.has(id)) return err(etcdFailures.leaseExists)
    if (this.#leases.size >= etcdLimits.leasesMax) {
      return err({
        status: 'RESOURCE_EXHAUSTED',
        message: `etcdserver: ${etcdLimits.leasesMax} leases exist, the limit: revoke some`,
      })
    }
    this.#leases.set(id, { ttlSeconds, stamp: ++this.#stamp, names: new Set() })
    return this.#done({ ttlSeconds })
  }

  #renew(id: bigint): EtcdResult {
    const lease = this.#leases.get(id)
    if (lease !== undefined) lease.stamp = ++this.#stamp
    return this.#done({ ttlSeconds: lease?.ttlSeconds ?? 0 })
  }

  #revoke(id: bigint): EtcdResult {
    const lease = this.#leases.get(id)
    if (lease === undefined) return err(etcdFailures.leaseNotFound)
    this.#leases.delete(id)
    const revision = this.history.revision + 1n
    for (const name of [...lease.names].sort()) this.history.delete(this.history.get(name)!.key, revision)
    if (lease.names.size > 0) this.history.trim()
    return this.#done()
  }

  #import(keys: readonly ImportedKey[], revision: bigint, isLast: boolean): EtcdResult {
    if (this.#isImported) return this.#done()
    this.#isImported = isLast
    // Imported keys have no events, so the history starts after them.
    if (keys.length > 0)
      this.history.compact((revision > this.history.revision ? revision : this.history.revision) + 1n)
    for (const { key, value, revision: written } of keys) {
      this.history.seed({ key, value, createRevision: written, modRevision: written, version: 1n, lease: 0n })
    }
    return this.#done()
  }

  write(writer: ByteWriter): void {
    writer.u8(Number(this.#isImported)).uint(this.#stamp).uint(this.#leases.size)
    for (const [id, { ttlSeconds, stamp }] of this.#leases) writer.u64(id).uint(ttlSeconds).uint(stamp)
    this.history.write(writer)
  }

  /** @throws StorageError('corruption') */
  read(reader: ByteReader): void {
    this.#isImported = reader.u8() === 1
    this.#stamp = reader.uint()
    for (let left = reader.uint(); left > 0; left--) {
      this.#leases.set(BigInt.asIntN(64, reader.u64()), {
        ttlSeconds: reader.uint(),
        stamp: reader.uint(),
        names: new Set(),
      })
    }
    this.history.read(reader)
    for (const { key, lease } of this.history.range({ start: '', end: afterAllKeys }))
      this.#leases.get(lease)?.names.add(keyText(key))
  }
}
