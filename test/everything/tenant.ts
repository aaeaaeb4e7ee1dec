/** A ledger's bank in a named keyspace, used with a certificate that has no other rights. */
import assert from 'node:assert/strict'
import { KarstError, PermissionDeniedError, type KarstClient, type Snapshot } from '../../src/index.js'
import { receiptsKept, type Ledger, type Rows } from './ledger.js'
import type { Site } from './site.js'

/** The tenants' keys and TiDB's accounts contain it, so no encrypted file may. */
export const secretText = 'confidential'
/** A stored key has a marker after every 8 bytes. After a keyspace's prefix of 4 bytes, only this part of the text is in one piece. */
export const storedSecretText = secretText.substring(4)
export const bankRange = { prefix: `${secretText}/` }

export const textOf = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString()

export async function readBank(snapshot: Snapshot): Promise<Rows> {
  const rows = await snapshot.scan(bankRange).toArray()
  return rows.map(({ key, value }) => [textOf(key).substring(bankRange.prefix.length), textOf(value)])
}

export class Tenant {
  constructor(
    readonly ledger: Ledger,
    readonly keyspace: number,
    readonly client: KarstClient,
  ) {}

  /** The keyspace and the certificate get the ledger's name. */
  static async create(site: Site, ledger: Ledger): Promise<Tenant> {
    const { name } = ledger
    const keyspace = await site.addKeyspace(name)
    const client = await site.connect(name, { keyspace: name })
    await client.transact(async txn => {
      for (const [key, value] of ledger.rowsAfter(ledger.acknowledged)) await txn.put(bankRange.prefix + key, value)
    })
    return new Tenant(ledger, keyspace, client)
  }

  /** Even tellers use pessimistic transactions, and odd ones optimistic transactions. */
  async transfer(teller: number): Promise<void> {
    const { ledger } = this
    const { prefix } = bankRange
    // The highest number that an earlier call may have committed.
    const before = ledger.possible[teller]!
    try {
      ledger.acknowledged[teller] = await this.client.transact(
        async txn => {
          const add = async (key: string, amount: number): Promise<number> => {
            const sum = Number(textOf(await txn.getForUpdate(prefix + key))) + amount
            await txn.put(prefix + key, String(sum))
            return sum
          }
          // The client claims that an attempt which it repeats has not committed.
          ledger.possible[teller] = before
          const number = await add(`teller/${teller}`, 1)
          ledger.checkCount('a transfer', teller, number - 1, ledger.acknowledged[teller]!)
          const { payer, payee, amount } = ledger.transfer(teller, number)
          await add(`account/${payer}`, -amount)
          await add(`account/${payee}`, amount)
          await txn.put(`${prefix}receipt/${teller}/${number}`, String(amount))
          if (number > receiptsKept) await txn.delete(`${prefix}receipt/${teller}/${number - receiptsKept}`)
          ledger.possible[teller] = Math.max(before, number)
          return number
        },
        { pessimistic: teller % 2 === 0 },
      )
    } catch (error) {
      if (error instanceof KarstError && !error.isUndetermined) ledger.possible[teller] = before
      throw error
    }
  }

  async assertCannotUse(site: Site, other: Tenant): Promise<void> {
    const what = `${this.ledger.name} is not denied the keys of ${other.ledger.name}`
    const key = `${bankRange.prefix}account/0`
    for (const use of [
      (client: KarstClient) => client.snapshot().get(key),
      (client: KarstClient) => client.transact(txn => txn.put(key, 'stolen')),
    ]) {
      const attempt = async (): Promise<void> => {
        const client = await site.connect(this.ledger.name, { keyspace: other.keyspace, timeoutMs: 60_000 })
        await use(client).finally(() => client.close())
      }
      const outcome = await attempt().then(
        () => 'it succeeded',
        (error: unknown) => error,
      )
      assert.ok(outcome instanceof PermissionDeniedError, `${what}: ${String(outcome)}`)
    }
  }
}
