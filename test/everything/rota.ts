/**
 * Serializable transactions that keep one or two of three doctors on duty. In each turn, two doctors read the same rota and each changes
 * only its own key: both leave, or both join. If both committed, which is write skew, none or all three would be on duty.
 */
import assert from 'node:assert/strict'
import { RetryableTxnError, WriteConflictError } from '../../src/client/txn/errors.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import type { KarstClient, Snapshot } from '../../src/index.js'
import { secretText, textOf } from './tenant.js'

const prefix = `${secretText}-rota/`
const doctors = ['ada', 'ben', 'cy'].map(name => prefix + name)

/** @returns the keys of the doctors on duty */
export async function checkRota(what: string, reader: Snapshot | Transaction, isScan = true): Promise<string[]> {
  const onDuty = isScan
    ? (await reader.scan({ prefix }).toArray()).map(({ key }) => textOf(key))
    : (await reader.batchGet(doctors)).flatMap((value, at) => (value === undefined ? [] : [doctors[at]!]))
  assert.ok(onDuty.length === 1 || onDuty.length === 2, `${what}: write skew has left ${onDuty.length} doctors on duty`)
  return onDuty
}

export class Rota {
  /** The turns in which one transaction committed, and its rival got a conflict. */
  preventedSkews = 0
  #turns = 0

  private constructor(
    readonly client: KarstClient,
    readonly isolation: 'serializable' | 'snapshot',
  ) {}

  static async create(client: KarstClient, isolation: Rota['isolation'] = 'serializable'): Promise<Rota> {
    await client.transact(txn => txn.put(doctors[0]!, 'on duty'))
    return new Rota(client, isolation)
  }

  /** Both transactions read before either commits. They read a range for two turns, and then single keys for two. */
  async turn(): Promise<void> {
    const isScan = this.#turns++ % 4 < 2
    const rivals = [0, 1].map(() => this.client.begin({ isolation: this.isolation }))
    const counts: number[] = []
    try {
      for (const [at, txn] of rivals.entries()) {
        const onDuty = await checkRota('a transaction', txn, isScan)
        counts.push(onDuty.length)
        if (onDuty.length === 2) txn.delete(onDuty[at]!)
        else txn.put(doctors.filter(key => !onDuty.includes(key))[at]!, 'on duty')
      }
    } catch (error) {
      await Promise.allSettled(rivals.map(txn => txn.rollback()))
      throw error
    }
    const outcomes = await Promise.allSettled(rivals.map(txn => txn.commit()))
    const errors = outcomes.flatMap((outcome): unknown[] => (outcome.status === 'rejected' ? [outcome.reason] : []))
    for (const error of errors) if (!(error instanceof RetryableTxnError)) throw error
    if (errors.length === 1 && errors[0] instanceof WriteConflictError) this.preventedSkews++
    const after = await checkRota('after a turn', this.client.snapshot())
    const winner = outcomes.findIndex(({ status }) => status === 'fulfilled')
    assert.ok(errors.length !== 1 || after.length !== counts[winner], 'an acknowledged commit was lost')
  }
}
