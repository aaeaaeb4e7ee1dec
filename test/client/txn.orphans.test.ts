/** What clients of any kind leave behind when they die, as the next visitor finds it: all of it or nothing, and nobody is in the way for long. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { put } from '../txn/stores.js'
import { key, TestClient } from '../txn/test-client.js'
import { TxnWorld } from './txn-kit.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

const world = await TxnWorld.start()
const { cluster } = world
const { test } = cluster
await cluster.run(() => world.split('n'))
const client = world.client()
const wire = new TestClient(cluster)
const lockTtl = 1_000n

/** A transaction on two keys of two regions. */
class Orphan {
  readonly primary: string
  readonly secondary: string
  #forUpdateTs = tsZero

  constructor(
    readonly startTs: Ts,
    name: string,
  ) {
    this.primary = `a ${name}`
    this.secondary = `z ${name}`
  }

  async lock(...names: readonly string[]): Promise<void> {
    this.#forUpdateTs = this.startTs
    for (const name of names)
      t.same((await wire.lock(this.startTs, name, 0, { primary: key(this.primary), lockTtl })).errors, [])
  }

  /** @param isAsync  of an async commit: so the others may commit it */
  async prewrite(name: string, isAsync: boolean): Promise<void> {
    const pessimisticAction = this.#forUpdateTs === tsZero ? 'SkipPessimisticCheck' : 'DoPessimisticCheck'
    const secondaries = name === this.primary ? [key(this.secondary)] : []
    const { errors, minCommitTs } = await wire.prewrite(this.startTs, [put(name, 'new', { pessimisticAction })], {
      primary: key(this.primary),
      lockTtl,
      forUpdateTs: this.#forUpdateTs,
      txnSize: 2n,
      secondaries: isAsync ? secondaries : undefined,
    })
    t.same(errors, [])
    t.equal(minCommitTs > tsZero, isAsync)
  }

  async commit(name: string): Promise<void> {
    t.same(
      (await wire.ask('KvCommit', key(name), { keys: [key(name)], startTs: this.startTs, commitTs: await wire.now() }))
        .errors,
      [],
    )
  }

  async flush(name: string): Promise<void> {
    t.same(
      (
        await wire.ask('KvFlush', key(name), {
          mutations: [put(name, 'new')],
          primary: key(this.primary),
          startTs: this.startTs,
          generation: 1n,
          lockTtl,
          assertionLevel: 'Off',
          txnSource: 0n,
        })
      ).errors,
      [],
    )
  }
}

/** Where it died, and what is right: `new` when it had come to its decision. */
const deaths: readonly (readonly [string, 'old' | 'new', (txn: Orphan) => Promise<void>])[] = [
  ['primary alone', 'old', txn => txn.prewrite(txn.primary, false)],
  ['secondary alone', 'old', txn => txn.prewrite(txn.secondary, false)],
  [
    'both prewritten',
    'old',
    async txn => {
      for (const name of [txn.primary, txn.secondary]) await txn.prewrite(name, false)
    },
  ],
  [
    'primary committed',
    'new',
    async txn => {
      for (const name of [txn.primary, txn.secondary]) await txn.prewrite(name, false)
      await txn.commit(txn.primary)
    },
  ],
  ['async, primary alone', 'old', txn => txn.prewrite(txn.primary, true)],
  ['async, secondary alone', 'old', txn => txn.prewrite(txn.secondary, true)],
  [
    'async, both',
    'new',
    async txn => {
      for (const name of [txn.secondary, txn.primary]) await txn.prewrite(name, true)
    },
  ],
  [
    'async, the secondary fell back',
    'old',
    async txn => {
      await txn.prewrite(txn.primary, true)
      await txn.prewrite(txn.secondary, false)
    },
  ],
  ['pessimistic, locked', 'old', txn => txn.lock(txn.primary, txn.secondary)],
  ['pessimistic, the primary lost', 'old', txn => txn.lock(txn.secondary)],
  [
    'pessimistic, primary prewritten',
    'old',
    async txn => {
      await txn.lock(txn.primary, txn.secondary)
      await txn.prewrite(txn.primary, false)
    },
  ],
  [
    'pessimistic, secondary prewritten',
    'old',
    async txn => {
      await txn.lock(txn.primary, txn.secondary)
      await txn.prewrite(txn.secondary, false)
    },
  ],
  [
    'pessimistic async, primary prewritten',
    'old',
    async txn => {
      await txn.lock(txn.primary, txn.secondary)
      await txn.prewrite(txn.primary, true)
    },
  ],
  [
    'pessimistic async, both',
    'new',
    async txn => {
      await txn.lock(txn.primary, txn.secondary)
      for (const name of [txn.primary, txn.secondary]) await txn.prewrite(name, true)
    },
  ],
  [
    'large, both flushed',
    'old',
    async txn => {
      for (const name of [txn.primary, txn.secondary]) await txn.flush(name)
    },
  ],
]

/** Leaders grant an async commit once they know what others have read. */
async function untilGranted(name: string): Promise<void> {
  for (let minCommitTs = tsZero; minCommitTs === tsZero;) {
    const startTs = await wire.now()
    minCommitTs = (await wire.prewrite(startTs, [put(name, 'x')], { secondaries: [] })).minCommitTs
    await wire.ask('KvBatchRollback', key(name), { keys: [key(name)], startTs })
  }
}

for (const first of ['reader', 'writer', 'locker'] as const) {
  test(`the first one to come is a ${first}`, async t => {
    for (const name of ['a', 'z']) await untilGranted(name)
    await Promise.all(
      deaths.map(async ([death, value, happens]) => {
        const name = `${death}, ${first}`
        const before = client.begin()
        const primary = `a ${name}`
        const secondary = `z ${name}`
        before.put(primary, 'old')
        before.put(secondary, 'old')
        await before.commit()
        const values = async (): Promise<string[]> =>
          (await client.snapshot().batchGet([secondary, primary], { timeoutMs: 30_000 })).map(found => fromUtf8(found!))
        // The read also waits for the background commit, whose locks the orphan's raw requests would not resolve.
        t.same(await values(), ['old', 'old'], name)
        await happens(new Orphan(await wire.now(), name))
        if (first === 'reader') t.same(await values(), [value, value], name)
        const options = { pessimistic: first === 'locker', withinMs: 30_000, timeoutMs: 30_000 }
        await client.transact(async txn => {
          t.same(
            [await txn.getForUpdate(secondary), await txn.getForUpdate(primary)].map(found => fromUtf8(found!)),
            [value, value],
            name,
          )
          txn.put(secondary, 'next')
        }, options)
        t.same(await values(), ['next', value], name)
      }),
    )
  })
}
