/** The client's side of a serializable commit in one phase, in virtual time. */
import type { KarstClient } from '../../src/client/client.js'
import type { Transaction, TxnOptions } from '../../src/client/txn/transaction.js'
import { TxnWorld, type Fate, type Meddle } from './txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const clientWith = (meddle?: Meddle): KarstClient => world.client(meddle, undefined, { isolation: 'serializable' })
const rival = world.client()
const set = (key: string): Promise<void> => rival.transact(txn => txn.put(key, 'new'))
type Read = (txn: Transaction) => Promise<unknown>

/** The requests of a commit, without those that only follow a region error. */
async function requestsOf(read: Read, written: string, options: TxnOptions = {}): Promise<string> {
  await set(written)
  await pause(100)
  const sent = new Set<string>()
  const client = clientWith(name => (sent.add(name), 'served'))
  // The client must know the region of the written key.
  await client.snapshot().get(written)
  const txn = client.begin(options)
  await read(txn)
  txn.put(written, '')
  sent.clear()
  await txn.commit()
  return [...sent].join()
}
const onePhase = 'KvPrewrite'
const twoPhases = 'KvPrewrite,KvCheckReads,KvCommit'

test('a commit whose writes lie in one region takes one request', async t => {
  await world.split('one/m')
  const scan =
    (end: string): Read =>
    txn =>
      txn.scan({ start: 'one/a', end }).toArray()
  const many =
    (count: number, bytes = 0): Read =>
    txn =>
      txn.batchGet(Array.from({ length: count }, (_, at) => `one/a${at}`.padEnd(bytes)))
  t.equal(await requestsOf(many(2), 'one/b'), onePhase)
  t.equal(await requestsOf(many(1_024), 'one/b'), onePhase)
  t.equal(await requestsOf(scan('one/m'), 'one/b'), onePhase)
  const locking: Read = txn => Promise.all([txn.get('one/a'), txn.getForUpdate('one/c')])
  t.equal(await requestsOf(locking, 'one/b', { pessimistic: true }), `KvPessimisticLock,${onePhase}`)
  t.equal(await requestsOf(many(2), 'one/n'), onePhase)
  t.equal(await requestsOf(scan('one/n'), 'one/b'), onePhase)
  const writing: Read = async txn => txn.put('one/n', String(await txn.get('one/a')))
  t.equal(await requestsOf(writing, 'one/b'), twoPhases)
  t.equal(await requestsOf(many(1_025), 'one/b'), twoPhases)
  t.equal(await requestsOf(many(66, 1_000), 'one/b'), twoPhases)
  t.equal(await requestsOf(many(2), 'one/b', { onePc: false }), twoPhases)
})

test('the leader checks the reads in up to 16 regions, wherever their leaders are', async t => {
  const names = Array.from({ length: 17 }, (_, at) => `far/${10 + at}`)
  for (const name of [...names, 'far/out']) await world.split(name)
  for (const name of names.slice(0, 2)) await world.moveLeader(name)
  await pause(500)
  const reads: Record<string, (count: number) => Read> = {
    keys: count => txn => txn.batchGet(names.slice(0, count)),
    range: count => txn => txn.scan({ start: names[0]!, end: `${names[count - 1]!}z` }).toArray(),
    both: count => async txn => [
      await txn.batchGet(names.slice(1, count)),
      await txn.scan({ prefix: names[0]! }).toArray(),
    ],
  }
  for (const [name, read] of Object.entries(reads)) {
    t.equal(await requestsOf(read(16), 'far/out'), onePhase, name)
    t.equal(await requestsOf(read(17), 'far/out'), twoPhases, name)
    for (const changed of [0, 1, 2, 15]) {
      const client = clientWith()
      // Without the region of the written key, the client would check the reads itself.
      await client.snapshot().get('far/out')
      const txn = client.begin()
      await read(16)(txn)
      await set(names[changed]!)
      txn.put('far/out', '')
      await t.rejects(txn.commit(), { name: 'WriteConflictError' }, `${name}, region ${changed}`)
    }
  }
})

test('reads in a region whose leader has moved are checked by the client', async t => {
  await world.split('moved/m')
  const txn = clientWith().begin()
  await txn.batchGet(['moved/a', 'moved/z'])
  await world.moveLeader('moved/a')
  await set('moved/a')
  txn.put('moved/y', '')
  await t.rejects(txn.commit(), { name: 'WriteConflictError' })
})

test('a fence is still checked', async t => {
  const client = clientWith()
  const fence = { name: 'fenced', token: await client.transact(async txn => (await txn.get('fence/in'), txn.startTs!)) }
  const body = async (txn: Transaction): Promise<void> => txn.put('fence/out', String(await txn.get('fence/in')))
  await t.rejects(client.transact(body, { fence }), { name: 'LockLostError' })
})

test('a store that ignores the reads does not commit', async t => {
  const client = clientWith(name => (name === 'KvPrewrite' ? 'older' : 'served'))
  const attempts = await client.transact(async txn => {
    await txn.get('older/in')
    if (txn.attempt === 1) await set('older/in')
    txn.put('older/out', '')
    return txn.attempt
  })
  t.equal(attempts, 2)
})

test('after a lost response, transact does not repeat what has committed', async t => {
  const cases: Record<string, readonly [Fate, (prefix: string) => Promise<void>]> = {
    same: ['served', async () => {}],
    moved: ['served', prefix => world.moveLeader(prefix)],
    older: ['older', async () => {}],
    readSplit: ['served', prefix => world.split(`${prefix}b`)],
    writeSplit: ['served', prefix => world.split(`${prefix}d`)],
  }
  for (const [name, [fate, disturb]] of Object.entries(cases)) {
    const prefix = `lost/${name}/`
    let disturbed: Promise<void> | undefined
    const client = clientWith(request => {
      if (request !== 'KvPrewrite') return 'served'
      if (disturbed !== undefined) return fate
      disturbed = pause(100)
        .then(() => set(`${prefix}a`))
        .then(() => disturb(prefix))
      return 'mute'
    })
    await pause(100)
    const { value, commitTs } = await client.transact(
      async txn => {
        await txn.get(`${prefix}a`)
        for (const key of ['c', 'e']) txn.put(prefix + key, '')
        return txn.attempt
      },
      { withCommitTs: true },
    )
    t.equal(value, 1, name)
    t.equal((await rival.snapshot().get(`${prefix}c`, { withCommitTs: true }))?.commitTs, commitTs, name)
  }
})

test('a commit without any response is undetermined', async t => {
  const txn = clientWith(name => (name === 'KvPrewrite' ? 'mute' : 'served')).begin()
  await txn.get('mute/in')
  txn.put('mute/out', '')
  await t.rejects(txn.commit({ timeoutMs: 1_000 }), { name: 'CommitUndeterminedError' })
})

test('reads that a split has moved to another region are checked there', async t => {
  for (const [name, read] of Object.entries<Read>({
    key: txn => txn.get('cut/key/z'),
    range: txn => txn.scan({ prefix: 'cut/range/' }).toArray(),
  })) {
    const txn = clientWith().begin()
    await read(txn)
    await world.split(`cut/${name}/m`)
    await world.moveLeader(`cut/${name}/z`)
    await pause(500)
    await set(`cut/${name}/z`)
    txn.put(`cut/${name}/a`, '')
    await t.rejects(txn.commit(), { name: 'WriteConflictError' }, name)
  }
})

test('a commit is undetermined while an unanswered prewrite could still arrive and decide it', async t => {
  const cases: Record<string, readonly [TxnOptions, string]> = {
    serializable: [{}, 'CommitUndeterminedError'],
    snapshot: [{ isolation: 'snapshot' }, 'CommitUndeterminedError'],
    async: [{ isolation: 'snapshot', onePc: false }, 'CommitUndeterminedError'],
    twoPhases: [{ onePc: false }, 'TimeoutError'],
  }
  for (const [name, [options, expected]] of Object.entries(cases)) {
    const holder = rival.begin({ pessimistic: true })
    await holder.lock([`doubt/${name}`])
    let prewrites = 0
    const txn = clientWith(request => (request === 'KvPrewrite' && ++prewrites === 1 ? 'broken' : 'served')).begin(
      options,
    )
    await txn.get('doubt/in')
    txn.put(`doubt/${name}`, '')
    await t.rejects(txn.commit({ timeoutMs: 2_000 }), { name: expected }, name)
    await holder.rollback()
  }
})

test('a key or range that was destroyed since the read conflicts', async t => {
  for (const [name, read] of Object.entries<Read>({
    key: txn => txn.get('gone/key/a'),
    range: txn => txn.scan({ prefix: 'gone/range/a' }).toArray(),
  })) {
    await set(`gone/${name}/a`)
    const txn = clientWith().begin()
    await read(txn)
    await rival.destroyKeys({ prefix: `gone/${name}/a` })
    txn.put(`gone/${name}/b`, '')
    await t.rejects(txn.commit(), { name: 'WriteConflictError' }, name)
  }
})
