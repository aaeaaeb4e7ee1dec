/** Transactions of any size make progress under contention, at a cost linear in their size. */
import t from 'tap'
import { overlaid, pageRowsOf } from '../../src/client/txn/own-writes.js'
import { WriteBuffer } from '../../src/client/txn/write-buffer.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { transportLimits } from '../../src/transport/limits.js'
import { ObservedClient } from './observed-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
await cluster.run(() => world.split('n'))
const client = world.client()

for (const [size, hotKeys, attemptsMax] of [
  [16, 1, 2],
  [17, 1, 2],
  [40, 4, 3],
] as const) {
  cluster.test(`a transaction of ${size} keys commits against four rivals on ${hotKeys} of them`, async t => {
    const keys = Array.from({ length: size }, (_, at) => `${at % 2 === 0 ? 'a' : 'z'}/${size}/${at}`)
    let isDone = false
    const rivals = [0, 1, 2, 3].map(async rival => {
      const key = keys[size - 1 - (rival % hotKeys)]!
      while (!isDone)
        await client.transact(async txn => {
          txn.put(key, String((await txn.get(key))?.length))
        })
    })
    const attempts = await client
      .transact(
        async txn => {
          await txn.batchGet(keys)
          await cluster.pause(30)
          for (const key of keys) txn.put(key, 'wide')
          return txn.attempt
        },
        { withinMs: 5_000 },
      )
      .finally(() => {
        isDone = true
      })
    await Promise.all(rivals)
    t.ok(attempts > 1 && attempts <= attemptsMax, `attempt ${attempts}`)
  })
}

cluster.test('a loop that pops the first or last row requests a constant number of rows each time', async t => {
  const keys = Array.from({ length: 20 }, (_, at) => `queue/${10 + at}`)
  await client.transact(txn => {
    for (const key of keys) txn.put(key, 'job')
  })
  for (const direction of ['scan', 'reverseScan'] as const) {
    const own = new ObservedClient(cluster)
    const txn = own.client.begin()
    const pop = async (): Promise<string> => {
      const [row] = await txn[direction]({ prefix: 'queue/' }, { limit: 1, pageRows: 2 }).toArray()
      txn.delete(row!.key)
      return fromUtf8(row!.key)
    }
    for (const key of direction === 'scan' ? keys : [...keys].reverse()) t.equal(await pop(), key)
    t.equal(own.sent.length, keys.length, 'one page of two rows for each')
    txn.put(keys[7]!, 'again')
    t.equal(await pop(), keys[7], 'a row that is put back is found')
  }
})

cluster.test('a burst of more calls than a connection takes is queued, not retried', async t => {
  const own = new ObservedClient(cluster)
  const calls = transportLimits.requestsInFlightMax + 500
  await Promise.all(Array.from({ length: calls }, () => own.client.raw.getTtl('burst')))
  t.equal(own.sent.length, calls)
})

/** Alternates puts and one-row scans. @returns how many key bytes were read */
async function keyReadsOf(writes: number): Promise<number> {
  let reads = 0
  const counted = (key: Uint8Array): Uint8Array =>
    new Proxy(key, {
      get: (target, name) => {
        reads++
        const value: unknown = Reflect.get(target, name)
        return typeof value === 'function' ? (value.bind(target) as unknown) : value
      },
    })
  const buffer = new WriteBuffer()
  const scan = { start: utf8('x'), end: utf8('y'), isReverse: false, keysOnly: false, limit: 1, pageRows: 1_024 }
  for (let i = 0; i < writes; i++) {
    buffer.put(counted(utf8(`x000${(i * 7_919) % writes}`)), utf8('value'))
    const runs = buffer.runs()
    if (pageRowsOf(runs, scan) !== 1) throw new Error('a one-row scan requests more than one row')
    await overlaid(
      (async function* none() {
        yield* []
      })(),
      runs,
      scan,
    ).next()
  }
  return reads
}

void t.test('a short scan does not read all pending writes', async t => {
  const usual = await keyReadsOf(100)
  const tenfold = await keyReadsOf(1_000)
  t.ok(tenfold < 30 * usual, `${usual} and ${tenfold} reads`)
})
