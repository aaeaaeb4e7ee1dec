import { connect, constants } from 'node:http2'
import type { ClientHttp2Session } from 'node:http2'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { LoadTarget } from '../workloads/load.js'
import { bytesField, fieldsOf, frame, message, numberField } from './protobuf.js'
import { etcdPut, etcdRange } from '../workloads/templates.js'
import type { TxnOperation } from '../workloads/workloads.js'

const grpcPrefixBytes = 5

interface TxnAnswer {
  readonly succeeded: boolean
  /** mod_revision of what each range found; 0: nothing. */
  readonly revisions: readonly number[]
}

/**
 * Transactions of etcd over one connection, as its own clients do them: read, then write if nothing that was read has changed since, else
 * once more from the beginning (concurrency.STM). Field numbers are those of etcd's rpc.proto and kv.proto.
 */
export class EtcdTarget implements LoadTarget {
  readonly #session: ClientHttp2Session
  readonly #makeValue: () => Uint8Array

  constructor(url: string, makeValue: () => Uint8Array) {
    this.#session = connect(url)
    this.#session.on('error', () => undefined) // Each request under way says so itself.
    this.#makeValue = makeValue
  }

  close(): void {
    this.#session.close()
  }

  async run(operation: { readonly kind: string }): Promise<void> {
    if (operation.kind !== 'txn')
      throw new Error(`etcd's TypeScript client supports only transactions, not ${operation.kind}`)
    const { does, keys: names } = operation as TxnOperation
    if (does === 'derive') throw new Error("etcd's client does not support the derive workloads")
    const keys = names.map(name => utf8(name))
    const puts = (): Uint8Array[] =>
      keys.map(key => bytesField(2, message(bytesField(2, etcdPut(key, this.#makeValue())))))
    if (does === 'write') {
      await this.#txn(message(...puts()))
      return
    }
    const reads = message(...keys.map(key => bytesField(2, message(bytesField(1, etcdRange(key))))))
    for (;;) {
      const { revisions } = await this.#txn(reads)
      if (revisions.length !== keys.length || revisions.includes(0)) throw new Error('a key is missing')
      if (does === 'read') return
      // Compare: result EQUAL (0, left out), 2 target MOD (2), 3 key, 6 mod_revision.
      const compares = keys.map((key, at) =>
        bytesField(1, message(numberField(2, 2), bytesField(3, key), numberField(6, revisions[at]!))),
      )
      if ((await this.#txn(message(...compares, ...puts()))).succeeded) return
    }
  }

  #txn(body: Uint8Array): Promise<TxnAnswer> {
    return new Promise((resolve, reject) => {
      const stream = this.#session.request({
        [constants.HTTP2_HEADER_METHOD]: 'POST',
        [constants.HTTP2_HEADER_PATH]: '/etcdserverpb.KV/Txn',
        'content-type': 'application/grpc',
        te: 'trailers',
      })
      const chunks: Buffer[] = []
      let status = 'no status'
      const onStatus = (headers: Record<string, unknown>): void => {
        status = String(headers['grpc-status'] ?? status)
      }
      stream
        .on('response', onStatus)
        .on('trailers', onStatus)
        .on('error', reject)
        .on('data', (chunk: Buffer) => {
          chunks.push(chunk)
        })
        .on('end', () => {
          if (status === '0') resolve(answerOf(Buffer.concat(chunks).subarray(grpcPrefixBytes)))
          else reject(new Error(`etcd: grpc-status ${status}`))
        })
      stream.end(frame(body))
    })
  }
}

/** TxnResponse: 2 succeeded, 3 responses; ResponseOp: 1 range; RangeResponse: 2 kvs; KeyValue: 3 mod_revision. */
function answerOf(body: Uint8Array): TxnAnswer {
  let succeeded = false
  const revisions: number[] = []
  for (const [field, value] of fieldsOf(body)) {
    if (field === 2) succeeded = value === 1
    if (field !== 3 || typeof value === 'number') continue
    for (const [kind, range] of fieldsOf(value))
      if (kind === 1 && typeof range !== 'number') revisions.push(revisionOf(range))
  }
  return { succeeded, revisions }
}

function revisionOf(range: Uint8Array): number {
  for (const [field, row] of fieldsOf(range)) {
    if (field !== 2 || typeof row === 'number') continue
    for (const [name, value] of fieldsOf(row)) if (name === 3 && typeof value === 'number') return value
  }
  return 0
}
