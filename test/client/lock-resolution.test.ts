/** Every mix of locks that a dead client can leave, met by every resolver: the outcome is the transaction's, and no lock remains. */
import { LockCleaner } from '../../src/client/lock-cleaner.js'
import { sha256 } from '../../src/runtime/process/sha256.js'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { tsMax, tsNext } from '../../src/common/keys/ts-codec.js'
import type { Responses } from '../../src/wire/messages.js'
import { key, put } from '../txn/stores.js'
import { TestClient } from '../txn/test-client.js'
import { engineKey, TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const wire = new TestClient(cluster)
const lockTtl = 1_000n

const cleaner = (): LockCleaner => {
  const env = cluster.machine()
  const { pd, channel } = cluster.connection(env)
  return new LockCleaner({ env, pd, openChannel: channel })
}
const lockedKeys = async (prefix: string, withPessimistic = true): Promise<string[]> => {
  const scan = { start: engineKey(prefix), end: engineKey(`${prefix}~`), maxTs: tsMax, locksMax: 256 }
  return (await wire.ask('KvScanLock', key(prefix), scan)).locks
    .filter(lock => withPessimistic || lock.lockType !== 'PessimisticLock')
    .map(lock => fromUtf8(lock.key.subarray(4)))
}
const commit = async (name: string, startTs: Ts): Promise<void> => {
  await wire.ask('KvCommit', key(name), { keys: [key(name)], startTs, commitTs: await wire.now() })
}

/** Leaves locks on keys under the prefix; `p` is the primary. @returns whether `s` and `t` are committed */
type Orphan = (prefix: string, startTs: Ts) => Promise<boolean>

const lockAll = async (prefix: string, startTs: Ts, names: string, primary = 'p', ttl = lockTtl): Promise<void> => {
  for (const name of names) await wire.lock(startTs, prefix + name, 0, { primary: key(prefix + primary), lockTtl: ttl })
}
const prewrite = (
  prefix: string,
  startTs: Ts,
  names: string,
  more: Parameters<TestClient['prewrite']>[2] = {},
): Promise<unknown> =>
  wire.prewrite(
    startTs,
    [...names].map(name => put(prefix + name, 'orphan')),
    { primary: key(`${prefix}p`), lockTtl, ...more },
  )

const orphans: Readonly<Record<string, Orphan>> = {
  'committed, with a pessimistic lock first': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'apst')
    await prewrite(prefix, startTs, 'pst', { forUpdateTs: startTs })
    await commit(`${prefix}p`, startTs)
    return true
  },
  'committed, with a pessimistic lock for an earlier primary': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'az', 'a')
    await lockAll(prefix, startTs, 'pst')
    await prewrite(prefix, startTs, 'pst', { forUpdateTs: startTs })
    await commit(`${prefix}p`, startTs)
    return true
  },
  'committed and large, with a pessimistic lock whose minCommitTs is above the commit': async (prefix, startTs) => {
    await prewrite(prefix, startTs, 'pst', { txnSize: 100n })
    await commit(`${prefix}p`, startTs)
    await wire.lock(startTs, `${prefix}z`, 0, {
      primary: key(`${prefix}p`),
      lockTtl,
      minCommitTs: tsNext(await wire.now()),
    })
    return true
  },
  'async commit, complete, with a pessimistic lock first': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'apst')
    await prewrite(prefix, startTs, 'pst', {
      forUpdateTs: startTs,
      secondaries: [key(`${prefix}s`), key(`${prefix}t`)],
    })
    return true
  },
  'async commit with a key that is only locked': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'apst')
    await prewrite(prefix, startTs, 'pst', {
      forUpdateTs: startTs,
      secondaries: [...'sta'].map(name => key(prefix + name)),
    })
    return false
  },
  'prewritten secondaries under a pessimistic primary': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'apst')
    await prewrite(prefix, startTs, 'st', { forUpdateTs: startTs })
    return false
  },
  'prewritten secondaries without a primary': async (prefix, startTs) => {
    await prewrite(prefix, startTs, 'st')
    return false
  },
  'pessimistic locks only': async (prefix, startTs) => {
    await lockAll(prefix, startTs, 'apst')
    return false
  },
  'flushed and committed': async (prefix, startTs) => {
    const mutations = [...'pst'].map(name => put(prefix + name, 'orphan'))
    await wire.ask('KvFlush', key(prefix), {
      mutations,
      primary: key(`${prefix}p`),
      startTs,
      generation: 1n,
      lockTtl,
      assertionLevel: 'Off',
      txnSource: 0n,
    })
    await commit(`${prefix}p`, startTs)
    return true
  },
}

/** Meets the locks from a fresh client. @returns the keys that must be unlocked afterwards; `st`: a reader, which passes pessimistic locks */
type Resolver = (prefix: string, startTs: Ts) => Promise<string>

const writeAround =
  (isPessimistic: boolean): Resolver =>
  async prefix => {
    await world.client().transact(
      async txn => {
        for (const name of 'apstz') {
          const value = await (isPessimistic ? txn.getForUpdate(prefix + name) : txn.get(prefix + name))
          if (value === undefined) txn.delete(prefix + name)
          else txn.put(prefix + name, value)
        }
      },
      { pessimistic: isPessimistic },
    )
    return 'apstz'
  }

const resolvers: Readonly<Record<string, Resolver>> = {
  GC: async () => {
    const oldest = await cleaner().clear(await wire.now(), 10_000)
    return oldest === undefined ? 'apstz' : 'GC is held back'
  },
  'a scan': async prefix => {
    await world.client().snapshot().scan({ prefix }).toArray()
    return 'st'
  },
  'an optimistic writer': writeAround(false),
  'a pessimistic writer': writeAround(true),
  'a watch': async (prefix, from) => {
    const client = world.client()
    await client.transact(txn => {
      txn.put(`${prefix}end`, '')
    })
    for await (const change of client.watch({ prefix, from, signal: cluster.timeout(10_000) })) {
      if (fromUtf8(change.key).endsWith('end')) break
    }
    return 'st'
  },
}

let cases = 0
for (const [resolverName, resolve] of Object.entries(resolvers)) {
  test(`${resolverName} resolves each lock by its own kind`, async t => {
    for (const [name, leave] of Object.entries(orphans)) {
      const prefix = `mix${cases++}/`
      const startTs = await wire.now()
      const isCommitted = await leave(prefix, startTs)
      await pause(1_200)
      const freed = await resolve(prefix, startTs)
      await pause(200)
      t.match(freed, /^[apstz]+$/, name)
      const left = await lockedKeys(prefix, freed !== 'st')
      t.same(
        left.filter(locked => freed.includes(locked.at(-1)!)),
        [],
        `${name}: no lock remains`,
      )
      const values = await world
        .client()
        .snapshot()
        .batchGet([`${prefix}s`, `${prefix}t`])
      t.same(
        values.map(value => value && fromUtf8(value)),
        isCommitted ? ['orphan', 'orphan'] : [undefined, undefined],
        name,
      )
    }
  })
}

test('GC removes the unexpired pessimistic lock of a finished transaction, and stops at a live one', async t => {
  const gc = cleaner()
  const finished = await wire.now()
  await lockAll('long/', finished, 'ap', 'p', 3_600_000n)
  await prewrite('long/', finished, 'p', { forUpdateTs: finished })
  await commit('long/p', finished)
  const live = await wire.now()
  await lockAll('live/', live, 'ap', 'p', 3_000n)
  t.equal((await gc.clear(await wire.now(), 10_000))?.lockVersion, live)
  t.same([await lockedKeys('long/'), await lockedKeys('live/')], [[], ['live/a', 'live/p']])
  await pause(3_100)
  t.equal(await gc.clear(await wire.now(), 10_000), undefined)
})

test('GC finds the locks of every part of the keys, also on both sides of a border within a region', async t => {
  const borders = [emptyBytes, ...['parts/a', 'parts/q', 'parts/z'].map(engineKey), emptyBytes]
  const parts = borders.slice(1).map((end, at) => ({ start: borders[at]!, end, regions: 5_000 }))
  const startTs = await wire.now()
  await prewrite('parts/', startTs, 'bps')
  await commit('parts/p', startTs)
  t.same(await lockedKeys('parts/'), ['parts/b', 'parts/s'])
  t.equal(await cleaner().clear(await wire.now(), 10_000, { parts, sha256 }), undefined)
  t.same(await lockedKeys('parts/'), [])
})

test('GC does not skip the rest of a region because of a commit in flight', async t => {
  const startTs = await wire.now()
  await prewrite('flight/', startTs, 'ps')
  await commit('flight/p', startTs)
  const lock = (
    await wire.ask('KvScanLock', key('flight/'), {
      start: engineKey('flight/'),
      end: emptyBytes,
      maxTs: tsMax,
      locksMax: 1,
    })
  ).locks[0]!
  const done = await wire.now()
  await prewrite('done/', done, 'p')
  await commit('done/p', done)
  const inFlight = { ...lock, key: key('done/p'), primaryLock: key('done/p'), lockVersion: done }
  let blocked: Responses['KvScanLock'] | undefined = {
    errors: [{ kind: 'Locked', lock: inFlight }],
    locks: [],
    resume: undefined,
  }
  const env = cluster.machine()
  const { pd, channel } = cluster.connection(env)
  const gc = new LockCleaner({
    env,
    pd,
    openChannel: address => {
      const inner = channel(address)
      return {
        address,
        get isConnected() {
          return inner.isConnected
        },
        close: () => undefined,
        call: inner.call.bind(inner),
        send: (name, request, options, respond) => {
          const value = name === 'KvScanLock' ? blocked : undefined
          if (value === undefined) return inner.send(name, request, options, respond)
          blocked = undefined
          env.defer(() => {
            respond({ answered: true, result: { ok: true, value: value as never } })
          })
        },
      }
    },
  })
  t.equal(await gc.clear(await wire.now(), 10_000), undefined)
  t.same([blocked, await lockedKeys('flight/')], [undefined, []])
})

test('fateOf with the wrong primary does not make the client roll back a committed key', async t => {
  const startTs = await wire.now()
  await prewrite('wrong/', startTs, 'ps')
  await commit('wrong/p', startTs)
  const client = world.client()
  await client.fateOf({ startTs, primary: Buffer.from('wrong/other') })
  t.same(
    await client
      .snapshot()
      .get('wrong/s')
      .then(value => value && fromUtf8(value)),
    'orphan',
  )
})

test('a batch read passes the locks of more live transactions than a snapshot normally remembers', async t => {
  const names = Array.from({ length: 300 }, (_, at) => `many/${at}`)
  await Promise.all(
    names.map(async name => {
      await wire.prewrite(await wire.now(), [put(`${name}/primary`, ''), put(name, '')], { lockTtl: 600_000n })
    }),
  )
  t.same(
    await world.client().snapshot().batchGet(names),
    names.map(() => undefined),
  )
})
