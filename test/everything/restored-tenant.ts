/** A tenant that works only during the step `restore-tenant`, which then takes it back to an earlier point. */
import assert from 'node:assert/strict'
import type { RestoredKeyspace } from '../../src/backup/keyspace/restore.js'
import { Ledger } from './ledger.js'
import type { Load } from './load.js'
import type { Site } from './site.js'
import { readBank, Tenant } from './tenant.js'

/** For each teller. It is more than the receipts that are kept, so that rows are also deleted. */
const transfersPerPhase = 25

export class RestoredTenant {
  /** The counts of transfers between two steps. Undefined during a step, and after one has failed. */
  settled: readonly number[] | undefined
  #tenant: Tenant

  private constructor(tenant: Tenant) {
    this.#tenant = tenant
    this.settled = [...tenant.ledger.acknowledged]
  }

  static async create(site: Site, seed: number): Promise<RestoredTenant> {
    return new RestoredTenant(await Tenant.create(site, new Ledger('west', seed, { accounts: 200, tellers: 2 })))
  }

  get ledger(): Ledger {
    return this.#tenant.ledger
  }

  /** The procedure of docs/operate/restore.md for one keyspace. */
  async takeBack(load: Load): Promise<string> {
    const { site, workers } = load
    const { ledger } = this
    this.settled = undefined
    const wanted = await this.#work()
    // A one-phase commit can have the timestamp that PD issues next.
    await site.admin.pd.tso(1)
    const ts = await site.admin.pd.tso(1)
    await this.#work()
    await load.untilLogged()
    const errors = await workers.errorsDuring(load.tenantWorkers, async () => {
      const restore = ['backup', 'restore', ...load.location, '--keyspace', ledger.name, '--to', String(ts)]
      const { keyspace, replaced } = await site.karst<RestoredKeyspace>([...restore, '--replace', ...site.pdFlags])
      await this.#tenant.client.close()
      this.#tenant = new Tenant(ledger, keyspace.id, await site.connect(ledger.name, { keyspace: ledger.name }))
      for (const counts of [ledger.acknowledged, ledger.possible]) Object.assign(counts, wanted)
      await this.#check(`the restore to ${ts}`, wanted)
      assert.ok(replaced !== undefined, 'the restore has not kept the previous rows')
      await site.ctl('keyspace', 'remove', replaced.name, '--confirm', replaced.name)
    })
    assert.ok(errors.length === 0, `its neighbours had ${errors.length} errors, such as ${errors[0]}`)
    const counts = await this.#work()
    await this.#check('the transfers after the restore', counts)
    this.settled = counts
    return `${ledger.name} has its rows of ${ts} in keyspace ${this.#tenant.keyspace}, and its neighbours had no error`
  }

  /** @returns the counts of transfers afterwards */
  async #work(): Promise<number[]> {
    for (let round = 0; round < transfersPerPhase; round++)
      for (const teller of this.ledger.possible.keys()) await this.#tenant.transfer(teller)
    return [...this.ledger.acknowledged]
  }

  async #check(what: string, counts: readonly number[]): Promise<void> {
    this.ledger.checkEqual(what, await readBank(this.#tenant.client.snapshot()), counts)
  }
}
