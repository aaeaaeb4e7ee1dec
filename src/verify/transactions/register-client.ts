import { utf8 } from '../../common/encoding/bytes.js'
import type { RegisterClient } from '../register-workload.js'
import { commitModes, TxnFailed, type CheckedTxn, type TxnSource } from './api.js'

/** The outcome of the commit is unknown. */
class TxnUnknown extends Error {
  override readonly name = 'TxnUnknown'
}

export function classifyTxn(error: unknown): 'certain' | 'unknown' {
  if (error instanceof TxnFailed) return 'certain'
  if (error instanceof TxnUnknown) return 'unknown'
  throw error
}

/** A register whose operations are transactions. Strict snapshot isolation on one key implies linearizability. */
export function registerOverTxns(source: TxnSource, random: () => number): RegisterClient {
  const run = async <T>(
    body: (txn: CheckedTxn) => Promise<{ readonly result: T; readonly isWriting: boolean }>,
  ): Promise<T> => {
    const txn = await source.begin({
      isPessimistic: false,
      mode: commitModes[Math.floor(random() * commitModes.length)]!,
    })
    const { result, isWriting } = await body(txn)
    const fate = isWriting ? await txn.commit() : undefined
    if (fate?.kind === 'failed') throw new TxnFailed(fate.reason)
    if (fate?.kind === 'unknown') throw new TxnUnknown(fate.reason)
    return result
  }
  const write = (change: (txn: CheckedTxn) => void): Promise<void> =>
    run(txn => {
      change(txn)
      return Promise.resolve({ result: undefined, isWriting: true })
    })
  return {
    get: key => run(async txn => ({ result: bytes((await txn.get([key])).get(key)), isWriting: false })),
    put: (key, value) =>
      write(txn => {
        txn.put(key, value)
      }),
    delete: key =>
      write(txn => {
        txn.delete(key)
      }),
    compareAndSwap: (key, expected, value) =>
      run(async txn => {
        const found = (await txn.get([key])).get(key)
        const swapped = found === expected
        if (swapped) txn.put(key, value)
        return { result: { swapped, previous: bytes(found) }, isWriting: swapped }
      }),
  }
}

const bytes = (text: string | undefined): Uint8Array | undefined => (text === undefined ? undefined : utf8(text))
