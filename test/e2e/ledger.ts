/**
 * An application that runs beside a procedure of the manual. It commits pairs of keys, and follows them with a watch, which reads the same
 * stream as a change feed. Afterwards the cluster, the watch and a restored backup must have every acknowledged pair, and no half of one.
 */
import assert from 'node:assert/strict'
import { startCluster } from '../../src/server/cluster.js'
import type { Connection } from '../../src/client/connect/connection.js'
import { connectTo } from '../../src/verify/cluster-access.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { karstProcess } from '../cli/kit.js'

type Reader = Pick<Connection['client'], 'snapshot'>

const prefix = 'ledger/'
const writeEveryMs = 500
const textOf = (key: Uint8Array): string => Buffer.from(key).toString()
const pairOf = (entry: number): string[] => [`${prefix}a/${entry}`, `${prefix}z/${entry}`]

export class Ledger {
  readonly #connection: Connection
  readonly #acknowledged: number[] = []
  readonly #watched = new Set<string>()
  #watchError: unknown
  #entries = 0
  #isWriting = true
  readonly #writer: Promise<void>

  private constructor(connection: Connection, fromTs: bigint) {
    this.#connection = connection
    this.#follow(fromTs).catch((error: unknown) => (this.#watchError = error))
    this.#writer = this.#keepWriting()
  }

  /** Deletes what an earlier ledger has left. */
  static async start(pdAddresses: readonly string[]): Promise<Ledger> {
    const connection = connectTo(pdAddresses, patienceMs)
    await connection.client.transact(async txn => {
      for await (const { key } of txn.scan({ prefix })) txn.delete(key)
    })
    return new Ledger(connection, await connection.pd.tso(1))
  }

  async #follow(from: bigint): Promise<void> {
    for await (const { key } of this.#connection.client.watch({ prefix, from })) this.#watched.add(textOf(key))
  }

  async #keepWriting(): Promise<void> {
    while (this.#isWriting) await Promise.all([this.write().catch(() => undefined), sleep(writeEveryMs)])
  }

  async write(): Promise<void> {
    const entry = ++this.#entries
    await this.#connection.client.transact(txn => {
      for (const key of pairOf(entry)) txn.put(key, 'x')
    })
    this.#acknowledged.push(entry)
  }

  /** The entries so far, after one more. */
  async mark(): Promise<readonly number[]> {
    await waitFor('a write', patienceMs, () => this.write().then(() => true))
    return [...this.#acknowledged]
  }

  /** The same, once the log backup has them. */
  async markLogged(): Promise<readonly number[]> {
    const entries = await this.mark()
    const { pd } = this.#connection
    const wantedTs = await pd.tso(1)
    const isStored = async (): Promise<boolean> => (await pd.controlLogBackup({ wantedTs })).task!.storedTs >= wantedTs
    await waitFor('the checkpoint of the log', patienceMs, async () => (await isStored()) || undefined, 200)
    return entries
  }

  /** The watch's error, once it has one or has delivered all entries so far. */
  async watchOutcome(): Promise<unknown> {
    const keys = (await this.mark()).flatMap(pairOf)
    const isSettled = (): boolean => this.#watchError !== undefined || keys.every(key => this.#watched.has(key))
    await waitFor('every entry in the watch', patienceMs, () => isSettled() || undefined)
    return this.#watchError
  }

  /** The cluster and the watch have every entry. */
  async expectWhole(): Promise<void> {
    assert.ifError(await this.watchOutcome())
    await expectEntries(this.#connection.client, await this.mark())
  }

  async close(): Promise<void> {
    this.#isWriting = false
    this.#connection.close()
    await this.#writer
  }
}

export async function expectEntries(client: Reader, entries: readonly number[]): Promise<void> {
  const keys = new Set((await client.snapshot().scan({ prefix }).toArray()).map(({ key }) => textOf(key)))
  const begun = [...keys].map(key => Number(key.split('/').at(-1)))
  const missing = [...entries, ...begun].flatMap(pairOf).filter(key => !keys.has(key))
  assert.deepEqual(missing, [], 'entries of the ledger, or halves of them, are missing')
}

/** Restores a location's newest point into a new cluster, which must have the entries. */
export async function expectRestorable(location: string, entries: readonly number[]): Promise<void> {
  const cluster = await startCluster({ stores: 1 })
  try {
    const pd = cluster.pdAddresses.join()
    const { code, err } = await karstProcess(['backup', 'restore', location, '--to', 'latest', '--pd', pd])
    assert.equal(code, 0, err)
    await expectEntries(cluster.client(), entries)
  } finally {
    await cluster.close()
  }
}
