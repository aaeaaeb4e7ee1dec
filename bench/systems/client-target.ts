import type { KarstClient } from '../../src/client/client.js'
import { unreachable } from '../../src/common/assert.js'
import { stampBytes, type Operation, type TxnOperation } from '../workloads/workloads.js'
import { Rng } from '../workloads/rng.js'

export interface LoadTarget {
  run(operation: Operation): Promise<void>
}

const poolBytes = 1 << 20

/** Values that begin with a stamp and do not compress. */
export function valueMaker(valueBytes: number, stamp: string, seed: number): () => Uint8Array {
  const rng = new Rng(seed)
  const pool = Buffer.alloc(poolBytes)
  for (let at = 0; at < poolBytes; at++) pool[at] = rng.below(256)
  const head = Buffer.from(stamp, 'latin1')
  return () => {
    const value = Buffer.allocUnsafe(valueBytes)
    const from = rng.below(Math.max(1, poolBytes - valueBytes))
    for (let at = 0; at < valueBytes;) at += pool.copy(value, at, from, from + valueBytes - at)
    head.copy(value, 0, 0, stampBytes)
    return value
  }
}

/** Our own client under load. A value that is not there is an error: every record was written before. */
export function clientTarget(client: KarstClient, makeValue: () => Uint8Array): LoadTarget {
  const { raw } = client
  const get = async (key: string): Promise<void> => {
    if ((await raw.get(key)) === undefined) throw new Error(`key ${key} is missing`)
  }
  const scan = async (key: string, rows: number): Promise<void> => {
    const found = await raw.scan({ start: key }, { limit: rows, pageRows: Math.min(rows, 1024) }).toArray()
    if (found.length === 0) throw new Error(`a scan from ${key} found nothing`)
  }
  const transaction = async ({ does, keys, commit }: TxnOperation): Promise<void> => {
    const check = (values: readonly (Uint8Array | undefined)[]): void => {
      const missing = values.indexOf(undefined)
      if (missing >= 0) throw new Error(`key ${keys[missing]} is missing`)
    }
    await client.transact(async txn => {
      if (does === 'derive') {
        check(await txn.batchGet(keys.slice(0, -1)))
        return txn.put(keys.at(-1)!, makeValue())
      }
      if (does !== 'write') check(await txn.batchGet(keys))
      for (const key of keys) txn.put(key, makeValue())
    }, commit)
  }
  return { run }

  async function run(operation: Operation): Promise<void> {
    switch (operation.kind) {
      case 'get':
        return await get(operation.key)
      case 'put':
        return await raw.put(operation.key, makeValue())
      case 'scan':
        return await scan(operation.key, operation.rows)
      case 'batchPut':
        return await raw.batchPut(operation.keys.map(key => [key, makeValue()] as const))
      case 'txn':
        return await transaction(operation)
      default:
        return unreachable(operation, 'operation')
    }
  }
}
