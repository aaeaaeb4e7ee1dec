/** No call starts while `close()` waits for commits and rollbacks. */
import { RawClient } from '../../src/client/raw-client.js'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { ObservedClient } from './observed-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const other = world.client()
const nameOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'resolved',
    (error: Error) => error.name,
  )

/** A client with one committed transaction, whose `KvCommit` takes `delay` ms more. */
async function committing(key: string, delay: number): Promise<ObservedClient> {
  const own = new ObservedClient(cluster)
  await own.client.raw.batchPut([
    ['a', '1'],
    ['b', '2'],
  ])
  own.deliver = name => (name === 'KvCommit' ? { delay } : 'normal')
  await own.client.transact(
    txn => {
      txn.put(key, 'committed')
    },
    { onePc: false },
  )
  return own
}

cluster.test('every new call rejects and sends nothing, and the commit finishes', async t => {
  const own = await committing('finished', 500)
  const {
    client,
    client: { raw, pd },
  } = own
  const txn = client.begin()
  const large = client.beginLarge()
  const snapshot = client.snapshot()
  const pages = raw.scan({}, { pageRows: 1 }).pages()
  await Promise.all([txn.get('k'), snapshot.get('k'), pages.next()])
  const sent = own.sent.length
  own.close()
  const calls: Record<string, Promise<unknown>> = {
    get: raw.get('a'),
    put: raw.put('a', 'late'),
    delete: raw.delete('a'),
    getTtl: raw.getTtl('a'),
    putIfAbsent: raw.putIfAbsent('c', 'late'),
    compareAndSwap: raw.compareAndSwap('a', '1', 'late'),
    compareAndDelete: raw.compareAndDelete('a', '1'),
    batchGet: raw.batchGet(['a']),
    batchPut: raw.batchPut([['a', 'late']]),
    batchDelete: raw.batchDelete(['a']),
    deleteRange: raw.deleteRange({ all: true }),
    scan: raw.scan().toArray(),
    reverseScan: raw.reverseScan().toArray(),
    nextPage: pages.next(),
    sharedSpace: RawClient.overSharedSpace(raw).get('a'),
    destroyRange: client.destroyRange({ start: emptyBytes, end: emptyBytes, unbounded: true }),
    warmUp: client.warmUp(),
    transact: client.transact(() => 1),
    txnGet: txn.get('k'),
    txnScan: txn.scan().toArray(),
    lock: client.begin({ pessimistic: true }).lock(['k']),
    largePut: large.put('k', 'late'),
    largeGet: large.get('k'),
    snapshotGet: snapshot.get('k'),
    watch: client.watch({})[Symbol.asyncIterator]().next(),
    fateOf: client.fateOf({ startTs: 1n, primary: Buffer.from('k') }),
  }
  const ofPd = Promise.all(
    [pd.tso(1), pd.getStores(), pd.changeScheduling({ action: 'pause', scheduler: 'all' })].map(nameOf),
  )
  const names = await Promise.all(Object.entries(calls).map(async ([call, work]) => [call, await nameOf(work)]))
  t.same(Object.fromEntries(names), Object.fromEntries(names.map(([call]) => [call, 'ClosedError'])))
  t.same(await ofPd, ['PdUnavailableError', 'PdUnavailableError', 'PdUnavailableError'])
  t.same(own.sent.slice(sent), [])
  await cluster.pause(600)
  const { sent: reads, client: reader } = new ObservedClient(cluster)
  t.equal(fromUtf8((await reader.snapshot().get('finished'))!), 'committed')
  t.same(reads, ['KvGet'], 'the reader met no lock')
  t.same(
    (await other.raw.scan().toArray()).map(({ value }) => fromUtf8(value)),
    ['1', '2'],
  )
  t.notOk((await other.pd.getScheduling()).isPaused)
})

cluster.test('close waits one second at most', async t => {
  const own = await committing('slow', 5_000)
  own.deliver = () => 'broken'
  const running = nameOf(own.client.raw.get('a'))
  const closedAtMs = cluster.nowMs
  own.close()
  t.equal(await running, 'ClosedError')
  t.ok(Math.abs(cluster.nowMs - closedAtMs - 1_000) < 50, `${Math.round(cluster.nowMs - closedAtMs)} ms`)
})
