/** What watches and transactions notice when `destroyKeys` removes their keys. */
import { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/index.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { RegionId } from '../../src/common/ids.js'
import { engineKey, TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const client = world.client()
const other = world.client()
const missed = { code: 'MissedIngest', message: /may have been destroyed/ }
const conflict = { code: 'WriteConflict', message: /may have been destroyed/ }

let prefixes = 0
/** A new prefix, with the keys `a/1`, `b/1` and `c/1`. */
async function filled(): Promise<string> {
  const prefix = `p${100 + prefixes++}/`
  await client.transact(txn => {
    for (const name of ['a/1', 'b/1', 'c/1']) txn.put(prefix + name, 'old')
  })
  return prefix
}
const destroy = (prefix: string): Promise<void> => other.destroyKeys({ prefix: `${prefix}b/` })
const put = (key: string): Promise<void> => other.transact(txn => txn.put(key, 'new'))

const events: Readonly<Record<string, (prefix: string) => Promise<void>>> = {
  nothing: () => Promise.resolve(),
  'a leader change': prefix => world.moveLeader(`${prefix}b/1`),
  'a split': prefix => world.split(`${prefix}b/1`),
  'a merge': async prefix => {
    await world.split(`${prefix}b`)
    await world.merge(`${prefix}b/1`, `${prefix}a/1`)
  },
  'a restart': async () => {
    for (const at of cluster.stores.keys()) cluster.killStore(at)
    for (const at of cluster.stores.keys()) await cluster.startStore(at)
  },
}

for (const [name, event] of Object.entries(events)) {
  test(`a destruction and then ${name}: watches from before it end, and readers conflict`, async t => {
    const prefix = await filled()
    const running = client.watch({ prefix, withState: true })
    const changes = running.transactions()
    while ((await changes.next()).value?.type !== 'ready');
    const from = running.position!
    const ended = t.rejects(changes.next(), missed)
    const txn = await client.begin()
    txn.put(`${prefix}copy`, (await txn.get(`${prefix}b/1`))!)
    await destroy(prefix)
    await event(prefix)
    await put(`${prefix}a/2`)
    await ended
    await t.rejects(client.watch({ prefix, from })[Symbol.asyncIterator]().next(), missed)
    await t.rejects(txn.commit(), conflict)

    using beside = client.watch({ prefix: `${prefix}a/`, from })
    t.ok((await beside[Symbol.asyncIterator]().next()).value, 'a watch of other keys continues')
    using later = client.watch({ prefix })
    await pause(100)
    await put(`${prefix}b/2`)
    t.ok((await later[Symbol.asyncIterator]().next()).value, 'so does a watch from after it')
  })
}

type Options = Parameters<KarstClient['begin']>[0]
type Read = (txn: Transaction, prefix: string) => Promise<unknown>
const get: Read = (txn, prefix) => txn.get(`${prefix}b/1`)
const lock: Read = (txn, prefix) => txn.getForUpdate(`${prefix}b/1`)
const scan: Read = (txn, prefix) => txn.scan({ start: `${prefix}a/1`, end: `${prefix}c` }).toArray()
const cases: readonly (readonly [name: string, options: Options, read: Read, written: string])[] = [
  ['a scan', {}, scan, 'copy'],
  ['a get, with a write in another region', {}, get, 'z'],
  ['a key that is read and written', {}, get, 'b/1'],
  ['the same under snapshot isolation', { isolation: 'snapshot' }, get, 'b/1'],
  ['the same in a pessimistic transaction', { isolation: 'snapshot', pessimistic: true }, get, 'b/1'],
  ['a scan under snapshot isolation', { isolation: 'snapshot' }, scan, 'b/1'],
  ['a scan of the written key', {}, scan, 'b/1'],
  ['a locked key that is written', { isolation: 'snapshot', pessimistic: true }, lock, 'b/1'],
  ['a locked key that is copied', { isolation: 'snapshot', pessimistic: true }, lock, 'copy'],
]

for (const [name, options, read, written] of cases) {
  test(`the commit conflicts after ${name}`, async t => {
    const prefix = await filled()
    await world.split(`${prefix}y`)
    const txn = await client.begin(options)
    await read(txn, prefix)
    await destroy(prefix)
    const finish = async (): Promise<void> => {
      txn.put(prefix + written, 'old')
      await txn.commit()
    }
    await t.rejects(finish(), conflict)
    t.equal(await client.transact(next => next.get(prefix + written)), undefined)
  })
}

test('a large transaction cannot write back a destroyed key', async t => {
  const prefix = await filled()
  const txn = await client.beginLarge()
  const value = await txn.get(`${prefix}b/1`)
  await destroy(prefix)
  await txn.put(`${prefix}b/1`, value!)
  await t.rejects(txn.commit(), conflict)
})

test('nor one that it has scanned, but it can write one that it has not read', async t => {
  const prefix = await filled()
  const scanner = await client.beginLarge()
  const blind = await client.beginLarge()
  await scanner.scan({ prefix }).toArray()
  await blind.get(`${prefix}a/1`)
  await destroy(prefix)
  for (const txn of [scanner, blind]) await txn.put(`${prefix}b/1`, 'new')
  await t.rejects(scanner.commit(), conflict)
  await t.resolves(blind.commit())
})

for (const isolation of ['serializable', 'snapshot', 'committed'] as const)
  for (const pessimistic of [false, true])
    test(`a body destroys keys and refills them: ${isolation}, pessimistic ${pessimistic}`, async t => {
      const prefix = await filled()
      const txn = await client.begin({ isolation, pessimistic })
      await txn.getForUpdate(`${prefix}a/1`)
      await destroy(prefix)
      txn.put(`${prefix}b/1`, 'new')
      await t.resolves(txn.commit())
    })

for (const [primary, readsBoth] of [
  ['a/1', false],
  ['a/1', true],
  ['b/1', true],
] as const)
  test(`a lost response, a split and a destruction apply nothing twice: primary ${primary}, both read ${readsBoth}`, async t => {
    const prefix = await filled()
    let disturbed: Promise<void> | undefined
    const unlucky = world.client(name => {
      if (name !== 'KvPrewrite' || disturbed !== undefined) return 'served'
      disturbed = pause(50)
        .then(() => world.split(`${prefix}b`))
        .then(() => destroy(prefix))
      return 'mute'
    })
    const outcome = unlucky.transact(async txn => {
      const value = await txn.get(`${prefix}a/1`)
      if (readsBoth) await txn.get(`${prefix}b/1`)
      txn.put(prefix + primary, '')
      txn.put(`${prefix}a/1`, `${Buffer.from(value!).toString()}+`)
      txn.put(`${prefix}b/1`, '')
    })
    await t.resolves(outcome)
    t.equal(Buffer.from((await other.snapshot().get(`${prefix}a/1`))!).toString(), 'old+')
  })

test('nor do they after an async commit', async t => {
  const prefix = await filled()
  await world.split(`${prefix}b`)
  const keys = [`${prefix}a/1`, `${prefix}b/1`] as const
  let prewrites = 0
  let isDestroyed = false
  const unlucky = world.client(name => {
    if (name === 'KvTxnHeartBeat') return 'deaf'
    if (name !== 'KvPrewrite' || ++prewrites === 1 || isDestroyed) return 'served'
    if (prewrites > 2) return 'broken'
    void pause(50)
      .then(() => other.snapshot().get(keys[0]))
      .then(() => destroy(prefix))
      .then(() => (isDestroyed = true))
    return 'mute'
  })
  await unlucky.transact(async txn => {
    const [value] = await txn.batchGet(keys)
    txn.put(keys[0], `${Buffer.from(value!).toString()}+`)
    txn.put(keys[1], '')
  })
  t.ok(isDestroyed)
  t.equal(Buffer.from((await other.snapshot().get(keys[0]))!).toString(), 'old+')
})

test('a lost commit is found at a surviving key, after its primary was destroyed and written again', async t => {
  for (const [isSplit, pessimistic] of [
    [false, false],
    [true, false],
    [false, true],
  ] as const) {
    const prefix = await filled()
    let meanwhile: Promise<void> | undefined
    const unlucky = world.client(name => {
      if (name !== 'KvPrewrite' || meanwhile !== undefined) return 'served'
      meanwhile = pause(50).then(async () => {
        if (isSplit) await world.split(`${prefix}b`)
        await destroy(prefix)
        await put(`${prefix}b/1`)
      })
      return 'mute'
    })
    await unlucky.transact(
      async txn => {
        const [value] = await txn.batchGet([`${prefix}a/1`, `${prefix}b/1`])
        txn.put(`${prefix}b/1`, 'mine')
        txn.put(`${prefix}a/1`, `${Buffer.from(value!).toString()}+`)
      },
      { pessimistic },
    )
    t.equal(Buffer.from((await other.snapshot().get(`${prefix}a/1`))!).toString(), 'old+')
  }
})

const stored = async (key: string): Promise<string | undefined> => {
  const value = await other.snapshot().get(key)
  return value && fromUtf8(value)
}
const undetermined = { name: 'CommitUndeterminedError' }

/** A client whose first request of this name is served, but gets no response. `meanwhile` runs before the client repeats it. */
function losing(lost: string, meanwhile: () => Promise<unknown>): KarstClient {
  let disturbed: Promise<unknown> | undefined
  return world.client(name => {
    if (name !== lost || disturbed !== undefined) return 'served'
    disturbed = pause(50).then(meanwhile)
    return 'mute'
  })
}

test('a repeated prewrite does not write a destroyed key again', async t => {
  for (const written of [['b/1'], ['b/1', 'a/1'], ['a/1', 'b/1']]) {
    const prefix = await filled()
    const unlucky = losing('KvPrewrite', () => world.split(`${prefix}b`).then(() => destroy(prefix)))
    const outcome = unlucky.transact(txn => {
      for (const name of written) txn.put(prefix + name, 'mine')
    })
    await (written.length > 1 ? t.resolves(outcome) : t.rejects(outcome, undetermined))
    t.equal(await stored(`${prefix}b/1`), undefined, written.join())
  }
})

test('a repeated commit request whose primary was destroyed does not run the body again', async t => {
  for (const written of [['b/1'], ['b/1', 'a/1'], ['a/1', 'b/1']]) {
    const prefix = await filled()
    let runs = 0
    const outcome = losing('KvCommit', () => destroy(prefix)).transact(
      txn => {
        runs++
        for (const name of written) txn.put(prefix + name, 'mine')
      },
      { onePc: false, asyncCommit: false },
    )
    await (written.length > 1 ? t.resolves(outcome) : t.rejects(outcome, undetermined))
    t.same([runs, await stored(`${prefix}b/1`)], [1, undefined], written.join())
  }
})

test('a commit that is found at one key is completed at those that are still locked', async t => {
  const prefix = await filled()
  await world.split(`${prefix}y`)
  await losing('KvCommit', () => destroy(prefix)).transact(async txn => {
    await txn.get(`${prefix}c/1`)
    for (const name of ['b/1', 'a/1', 'z']) txn.put(prefix + name, `attempt ${txn.attempt}`)
  })
  await pause(1_000)
  t.same([await stored(`${prefix}a/1`), await stored(`${prefix}z`)], ['attempt 1', 'attempt 1'])
})

test('a large transaction whose commit record may have been destroyed has an unknown outcome', async t => {
  const prefix = await filled()
  const txn = await losing('KvCommit', () => destroy(prefix)).beginLarge()
  await txn.put(`${prefix}b/1`, 'mine')
  await t.rejects(txn.commit(), undetermined)
})

test('the refusal of a first prewrite is definite, although another region does not respond', async t => {
  const prefix = await filled()
  await world.split(`${prefix}b`)
  let silent: RegionId | undefined
  const unlucky = world.client((name, { regionId }) => {
    if (name === 'KvPrewrite') silent ??= regionId
    return regionId === silent ? 'deaf' : 'served'
  })
  const txn = unlucky.begin({ timeoutMs: 3_000 })
  await txn.batchGet([`${prefix}a/1`, `${prefix}b/1`])
  for (const name of ['a/1', 'b/1']) {
    await put(prefix + name)
    txn.put(prefix + name, 'mine')
  }
  await t.rejects(txn.commit(), { name: 'WriteConflictError' })
})

test('transact runs again, and transactions of other keys commit', async t => {
  const prefix = await filled()
  const beside = await client.begin()
  await beside.scan({ prefix: `${prefix}a/` }).toArray()
  beside.put(`${prefix}c/1`, (await beside.get(`${prefix}c/1`))!)
  const found: boolean[] = []
  await client.transact(async txn => {
    const value = await txn.get(`${prefix}b/1`)
    if (found.push(value !== undefined) === 1) await destroy(prefix)
    txn.put(`${prefix}copy`, value ?? 'none')
  })
  t.same(found, [true, false])
  await t.resolves(beside.commit())
})

test('UnsafeDestroyRange is not recorded, as in TiKV', async t => {
  const prefix = await filled()
  const txn = await client.begin()
  txn.put(`${prefix}b/1`, (await txn.get(`${prefix}b/1`))!)
  await KarstClient.destroyUnchecked(other, { start: engineKey(`${prefix}b`), end: engineKey(`${prefix}c`) }, 10_000)
  t.equal(await other.transact(next => next.get(`${prefix}b/1`)), undefined)
  await t.resolves(txn.commit())
})

test('a table watch ends, and so does one of a keyspace that is emptied by engine keys', async t => {
  const table = await openTable(client, { name: 'parts', columns: { id: 'integer' }, primaryKey: ['id'] })
  const rows = table.watch()[Symbol.asyncIterator]()
  await client.transact(txn => table.insert(txn, { id: 1 }))
  await rows.next()
  await other.destroyKeys({ all: true })
  await t.rejects(rows.next(), missed)

  const keys = client.watch({ prefix: 'k' })[Symbol.asyncIterator]()
  // The other client must write after the watch has its start timestamp.
  await pause(100)
  await put('k1')
  await keys.next()
  await other.destroyRange({ start: engineKey(''), end: engineKey('z') })
  await t.rejects(keys.next(), missed)
})
