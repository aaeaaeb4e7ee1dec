/** The real client of the previous release and this tree's share locks and tables. */
import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import { entryText, holderKey, holderText, lockKeys, toEntry } from '../../src/client/fencing/records.js'
import { connect, openTable, startCluster, type KarstClient } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { byCode, interrupting, partOf, partsDefinition } from '../client/table/alter-kit.js'
import { buildRelease, floorCommit, libraryOf } from './releases.js'

const old = await libraryOf(buildRelease(floorCommit))
const cluster = await startCluster({ stores: 1, timeoutMs: patienceMs })
const options = { pd: cluster.pdAddresses, timeoutMs: patienceMs }
const ours = await connect(options)
const theirs = await old.connect(options)
t.teardown(async () => {
  for (const client of [ours, theirs]) client.close()
  await cluster.close()
})

t.test("one of them holds a lock at a time, and each enforces the other's fence", async t => {
  const tokens: bigint[] = []
  let holders = 0
  let holdersMax = 0
  const use = async (client: KarstClient, other: KarstClient): Promise<void> => {
    const lock = await client.lock('shared')
    const fence = lock.toJSON()
    holdersMax = Math.max(holdersMax, ++holders)
    tokens.push(lock.token)
    await other.add('grants', 1, { fence })
    await pause(2)
    holders--
    await lock.release()
    await t.rejects(other.add('grants', 1, { fence }), { code: 'LockLost' })
  }
  await Promise.all(Array.from({ length: 60 }, (_, at) => (at % 3 === 0 ? use(theirs, ours) : use(ours, theirs))))
  t.equal(holdersMax, 1)
  t.ok(tokens.every((token, at) => token > (tokens[at - 1] ?? 0n)))
  t.equal(await ours.add('grants', 0), 60)
})

t.test('the release takes over a lock in which this client has recorded the silence of a dead holder', async t => {
  const key = lockKeys.key('dead', 1n)
  await ours.transact(txn => {
    txn.put(holderKey('dead'), holderText({ ticket: 1n, token: 1n, value: '' }))
    txn.put(key, entryText({ beat: 1n, ttlMs: 10_000 }))
  })
  const stop = new AbortController()
  const aborted = t.rejects(ours.tryLock('dead', { signal: stop.signal }), { code: 'Aborted' })
  await waitFor(
    'a recorded silence',
    patienceMs,
    async () => toEntry(key, (await ours.snapshot().get(key))!).silentMs! > 0 || undefined,
  )
  stop.abort()
  await aborted
  const lock = await theirs.lock('dead')
  t.equal(await ours.tryLock('dead'), undefined)

  const [{ key: own, value } = { key, value: key }] = await ours
    .snapshot()
    .reverseScan(lockKeys.range('dead'))
    .toArray()
  await ours.transact(txn => txn.put(own, entryText({ ...toEntry(own, value), silentMs: 1 })))
  await waitFor(
    'a renewal',
    patienceMs,
    async () => toEntry(own, (await ours.snapshot().get(own))!).silentMs === 0 || undefined,
  )
  t.ok(lock.isHeld, 'and its renewal clears such a record')
  await lock.release()
})

t.test('the release writes a table during the repair of an index, and finishes the build', async t => {
  const definition = { ...partsDefinition, name: 'parts', indexes: { byCode } }
  const own = await openTable(ours, definition)
  const other = await old.openTable(theirs, definition)
  await own.dropIndex('byCode')
  await theirs.transact(txn => other.insert(txn, [0, 1, 2, 3].map(partOf)))
  await t.rejects(other.addIndex('byCode', byCode, interrupting()), { code: 'Aborted' })
  await t.resolves(openTable(ours, definition))
  await other.addIndex('byCode', byCode)
  t.match(await own.check(), { isConsistent: true, rows: 4, indexes: ['byCode'] })
})
