/** The range of a `destroyKeys` with a long timeout, whose caller is slow or has died. */
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const other = world.client()

/** Starts a call that cannot delete until `state` is `running`. While it is `dead`, the call sends nothing. */
async function stalled(prefix: string) {
  const key = `${prefix}1`
  await other.transact(txn => txn.put(key, 'old'))
  const caller = { state: 'stalled' as 'stalled' | 'dead' | 'running' }
  const client = world.client(name =>
    caller.state === 'dead' || (caller.state === 'stalled' && name === 'KvDeleteRange') ? 'broken' : 'served',
  )
  const outcome = client.destroyKeys({ prefix }, { only: 'txn', timeoutMs: 600_000 }).catch((error: unknown) => error)
  await pause(300)
  return { key, caller, outcome }
}

test('the range opens 30 s after its caller has fallen silent, and that caller then deletes nothing', async t => {
  const { key, caller, outcome } = await stalled('a/')
  caller.state = 'dead'
  await pause(25_000)
  await t.rejects(other.snapshot().get(key), { code: 'WriteConflict' })
  await pause(6_000)
  await t.resolves(other.transact(txn => txn.put(key, 'new')))
  caller.state = 'stalled'
  await pause(6_000)
  caller.state = 'running'
  t.match(await outcome, { message: /repeat it/ })
  t.ok(await other.snapshot().get(key))
})

test('a slow caller keeps its seal, also through a leader change', async t => {
  const { key, caller, outcome } = await stalled('b/')
  await pause(35_000)
  await world.moveLeader(key)
  await pause(35_000)
  caller.state = 'running'
  t.equal(await outcome, undefined)
  t.equal(await other.snapshot().get(key), undefined)
})

test('a call can seal a region that it has not reached for a minute', async t => {
  let isCut = true
  const client = world.client(name => (isCut && name === 'KvSealRange' ? 'broken' : 'served'))
  const destroyed = client.destroyKeys({ prefix: 'd/' }, { only: 'txn', timeoutMs: 600_000 })
  await pause(60_000)
  isCut = false
  await t.resolves(destroyed)
})

test('a program that starts its watch again after each MissedIngestError does not spin', async t => {
  const { caller, outcome } = await stalled('c/')
  const released = pause(2_000).then(() => (caller.state = 'running'))
  let starts = 0
  for (; caller.state !== 'running'; starts++) {
    const first = other.watch({ prefix: 'c/', withState: true })[Symbol.asyncIterator]().next()
    await first.catch((error: unknown) => (error as { code: string }).code === 'MissedIngest' || t.error(error))
  }
  await Promise.all([released, outcome])
  t.ok(starts <= 9, `${starts} starts`)
})
