/** Draws well-formed gRPC requests from the .proto definitions, over so few keys and transactions that they collide all the time. */
import protobuf from 'protobufjs/light.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import { Op } from '../../src/kvproto/generated/kvrpcpb.js'
import type { GrpcCluster, KeyMode } from './grpc-cluster.js'

export type Message = Record<string, unknown>

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()

const none = Buffer.alloc(0)
const u64Max = (1n << 64n) - 1n
const names = ['', 'a', 'b', 'c', 'd', 'e', 'eight888', 'm', 'n', '\xff'].map(name => Buffer.from(name, 'latin1'))
/** Raw keys that equal the stored form of a transactional key, or of one of its versions. */
const lookalikes = names
  .slice(1, 4)
  .flatMap(name => [0, 8].map(tail => Buffer.concat([encodeBytes(name), Buffer.alloc(tail, 0xf9)])))
/** Long values are stored apart from their records. Their last byte makes them an invalid, a plain or an expired raw value. */
const values = [
  none,
  Buffer.from('v'),
  ...[0xff, 0, 1].map(last => Buffer.concat([Buffer.alloc(2_999), Buffer.of(last)])),
]

interface Transaction {
  readonly startTs: bigint
  readonly primary: Buffer
  /** What it has prewritten, or tried to. */
  keys: Buffer[]
  commitTs?: bigint
}

/** What the fields of one request have in common. */
interface Draft {
  readonly method: string
  readonly mode: KeyMode
  readonly txn: Transaction
  readonly now: bigint
  /** PD takes region boundaries, stores take keys. */
  readonly isForPd: boolean
}

/** Fields that karst refuses, and those that address a region. */
const unset: ReadonlySet<string> = new Set([
  'context',
  'header',
  'isTxnFile',
  'txnFileChunks',
  'force',
  'algorithm',
  'error',
  'namespace',
  'startKeyspaceIdentity',
  'keyspaceIdentity',
])
/** Fields of etcd and of the GC states that make most requests fail if they are set. */
const rare: ReadonlySet<string> = new Set(['lease', 'revision', 'ignoreValue', 'ignoreLease', 'keyspaceScope'])

export class RandomRequests {
  readonly #transactions: Transaction[] = []
  readonly #timestamps: bigint[] = []

  constructor(
    readonly grpc: GrpcCluster,
    readonly random: () => number,
  ) {}

  pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.random() * items.length)]!
  }
  chance(probability: number): boolean {
    return this.random() < probability
  }

  key(mode: KeyMode): Buffer {
    return this.grpc.key(mode, this.pick(mode === 'raw' && this.chance(0.4) ? lookalikes : names))
  }

  /** @param now  a fresh timestamp */
  draw(service: string, method: string, now: bigint): { readonly mode: KeyMode; readonly request: Message } {
    this.#timestamps.push(now)
    if (this.#transactions.length < 3 || this.chance(method === 'KvPrewrite' ? 0.6 : 0.05)) {
      this.#transactions.push({ startTs: now, primary: this.key('txn'), keys: [] })
    }
    const txn = this.pick(this.#transactions.slice(this.pick([-1, -1, -1, -3, -3, 0])))
    const isForPd = service !== 'tikvpb.Tikv'
    const isEither = isForPd || method === 'SplitRegion' || method === 'UnsafeDestroyRange'
    const mode = method.startsWith('Raw') || (isEither && this.chance(0.5)) ? 'raw' : 'txn'
    const type = root.lookupService(service).methods[method]!.resolvedRequestType!
    const request = this.#message(type, { method, mode, txn, now, isForPd })
    if (method === 'KvPrewrite' || method === 'KvFlush')
      txn.keys = (request['mutations'] as { key: Buffer }[]).map(({ key }) => key)
    return { mode, request }
  }

  /** The fields of a read's context that do not address the region. */
  readOptions(): Message {
    const some = (): bigint[] =>
      this.#transactions
        .slice(-3)
        .filter(() => this.chance(0.15))
        .map(({ startTs }) => startTs)
    return {
      isolationLevel: this.pick([0, 0, 0, 1, 2]),
      priority: this.pick([0, 1, 2]),
      resolvedLocks: some(),
      committedLocks: some(),
      replicaRead: this.chance(0.1),
      staleRead: this.chance(0.03),
      isRetryRequest: this.chance(0.2),
    }
  }

  #message(type: protobuf.Type, draft: Draft): Message {
    const message: Message = {}
    // An operation of an etcd transaction holds one request, which may be a transaction again.
    const fields =
      type.name !== 'RequestOp' ? type.fieldsArray : [this.pick(type.fieldsArray.slice(0, this.chance(0.3) ? 4 : 3))]
    for (const field of fields) {
      if (unset.has(field.name) || (rare.has(field.name) && this.chance(0.85))) continue
      const count =
        field.name === 'pessimisticActions' ? (message['mutations'] as unknown[]).length : this.#count(field.name)
      message[field.name] = field.repeated
        ? Array.from({ length: count }, () => this.#value(field, draft))
        : this.#value(field, draft)
    }
    if ('keys' in message && draft.mode === 'txn' && draft.txn.keys.length > 0 && this.chance(0.6))
      message['keys'] = draft.txn.keys
    const { startKey, endKey } = message
    if (startKey instanceof Uint8Array && endKey instanceof Uint8Array && endKey.length > 0 && this.chance(0.9)) {
      const isSwapped = Buffer.compare(startKey, endKey) > 0 !== (message['reverse'] === true)
      if (isSwapped) Object.assign(message, { startKey: endKey, endKey: startKey })
    }
    return message
  }

  #count(name: string): number {
    return this.pick(
      ['forUpdateTsConstraints', 'ttls', 'txnInfos'].includes(name) ? [0, 0, 0, 1] : [0, 1, 1, 1, 1, 2, 2, 2, 3],
    )
  }

  #value(field: protobuf.Field, draft: Draft): unknown {
    const { name, type, resolvedType } = field
    if (resolvedType instanceof protobuf.Type) return this.#message(resolvedType, draft)
    if (name === 'op') {
      return draft.method === 'KvPessimisticLock'
        ? Op.PessimisticLock
        : this.pick([Op.Put, Op.Put, Op.Put, Op.Put, Op.Del, Op.Lock, Op.Insert, Op.CheckNotExists])
    }
    if (resolvedType instanceof protobuf.Enum)
      return this.chance(0.8) ? 0 : this.pick(Object.values(resolvedType.values))
    if (name === 'isRawKv') return draft.mode === 'raw'
    if (type === 'bool') return this.chance(0.25)
    if (['sortOrder', 'sortTarget', 'result', 'target'].includes(name) && type === 'int32')
      return this.pick([0, 0, 1, 1, 2, 2, 2, 5])
    if (type === 'string') return name === 'name' ? 'DEFAULT' : name === 'barrierId' ? this.pick(['', 'a', 'b']) : ''
    if (type === 'bytes') return this.#bytes(name, draft)
    if (type === 'uint64' || type === 'int64') return this.#wide(name, draft)
    return name === 'index' ? 0 : this.pick([0, 1, 2, 100, 100, 0x7fff_ffff])
  }

  #bytes(name: string, { mode, txn, isForPd }: Draft): Uint8Array {
    if (/value/i.test(name)) return this.pick(values)
    if (name.startsWith('primary') && this.chance(0.9)) return txn.primary
    if (name === 'endKey' && this.chance(0.2)) return none
    const key = this.chance(0.2) && mode === 'txn' ? txn.primary : this.key(mode)
    return isForPd ? this.grpc.boundary(mode, key) : key
  }

  #wide(name: string, { txn, now }: Draft): bigint {
    if (name === 'waitTimeout') return this.pick([-1n, -1n, 1n])
    if (/ttl/i.test(name)) return this.pick(/lock/i.test(name) ? [0n, 0n, 20_000n, u64Max] : [0n, 0n, 0n, 0n, 1n, 100n])
    if (!/ts$|version|^txn$|status|safePoint|target|timestamp/i.test(name))
      return this.pick([0n, 1n, 2n, 3n, 1_000n, u64Max])
    // Any timestamp in any role: a faulty client must not harm the store either.
    if (this.chance(0.06)) return this.pick([0n, 1n, u64Max, now + (1n << 40n), ...this.#timestamps.slice(-12)])
    if (['startVersion', 'startTs', 'lockTs', 'txn'].includes(name)) return txn.startTs
    if (name === 'commitVersion' || name === 'status') return this.chance(0.15) ? 0n : (txn.commitTs ??= now)
    if (name === 'safePoint' || name === 'target') return this.#timestamps.at(-60) ?? 1n
    return /CommitTs|forUpdateTs/i.test(name) && this.chance(0.6) ? 0n : now
  }
}
