/** `ingestFile` with slow stores, lost responses and splits. */
import t, { type Test } from 'tap'
import { ingestFile } from '../../src/backup/ingest-file.js'
import { Tasks } from '../../src/backup/tasks.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { ServerError } from '../../src/common/errors.js'
import type { Ts } from '../../src/common/ids.js'
import { err } from '../../src/common/result.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { startCluster } from '../../src/server/cluster.js'
import { ingestLimits } from '../../src/store/ingest/limits.js'
import type { Requests } from '../../src/wire/messages.js'
import { useSteadyClock } from '../steady-clock.js'
import { losingResponse, noResponse, onFaultyLink, underCollectedDelete, type Fault, type Sent } from './faulty-link.js'
import { onCluster } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 3 })
t.teardown(() => cluster.close())
await cluster.settled()
const client = cluster.client()

const wire = (key: string): Uint8Array => utf8(`x\0\0\0${key}`)
const sleep = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))
const refusal = (error: ServerError): ReturnType<Fault> => ({ answered: true, result: err(error) })
const sequenceOf = ({ request }: Sent): number => (request as Requests['StageRows']).sequence
/** One request stages at most 2,048 rows. */
const threeParts = 4_100

/** Ingests the keys `PREFIX/1000` and so on, with the value `old`. */
function load(prefix: string, count: number, fault: Fault, timeoutMs?: number): Promise<void> {
  const rows = Array.from({ length: count }, (_, at) => ({ key: wire(`${prefix}/${1_000 + at}`), value: utf8('old') }))
  const tasks = new Tasks({ concurrency: 1, bytesPerSecond: 0 }, 1)
  return onFaultyLink(
    cluster,
    fault,
    async link => await ingestFile({ link, tasks, commitTs: await link.pd.tso(1) }, 'put', PackedRows.of(rows)),
    timeoutMs,
  )
}

const rowsOf = async (prefix: string): Promise<string[]> =>
  (await client.snapshot().scan({ prefix }).toArray()).map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)

/** A fault for the first request with this name. */
function atFirst(name: Sent['name'], fault: Fault): Fault {
  let isDone = false
  return sent => {
    if (sent.name !== name || isDone) return undefined
    isDone = true
    return fault(sent)
  }
}

function split(key: string): Promise<unknown> {
  const keys = [encodeBytes(wire(key))]
  return onCluster(cluster, link => link.call('SplitRegion', 'write', keys[0]!, context => ({ context, keys })))
}

await t.test('an ingest that takes 15 s is sent once', async t => {
  let count = 0
  await load('slow', 2, sent => {
    if (sent.name !== 'IngestFiles') return undefined
    if (++count > 3) return refusal({ kind: 'OtherFailure', reason: 'it was sent again and again' })
    return sent.timeoutMs < 15_000 ? losingResponse(sent) : undefined
  })
  t.same([count, await rowsOf('slow')], [1, ['slow/1000=old', 'slow/1001=old']])
})

await t.test('a repeated ingest stays below later writes and deletes', async t => {
  const fault = atFirst('IngestFiles', async ({ deliver }) => {
    await deliver()
    await client.transact(txn => {
      txn.put('later/1000', 'new')
      txn.delete('later/1001')
    })
    return noResponse
  })
  await load('later', 3, fault)
  t.same(await rowsOf('later'), ['later/1000=new', 'later/1002=old'])
})

await t.test('an ingest that is lost before a split is not taken for applied', async t => {
  const fault = atFirst('IngestFiles', () => split('split/1001').then(() => noResponse))
  await load('split', 2, fault)
  t.same(await rowsOf('split'), ['split/1000=old', 'split/1001=old'])
})

await t.test('after a lost request, all parts of a file go to one store', async t => {
  const addresses = new Set<string>()
  const lose = atFirst('StageRows', () => noResponse)
  const fault: Fault = sent => {
    if (sent.name === 'StageRows') addresses.add(sent.address)
    return lose(sent)
  }
  await load('parts', threeParts, fault, 8_000)
  t.same([addresses.size, (await rowsOf('parts')).length], [1, threeParts])
})

await t.test('a file is started again only if the store may have lost it', async t => {
  const busy = { kind: 'ServerIsBusy', reason: 'busy', backoffMs: 1 } as const
  const cases: readonly (readonly [string, Fault, readonly number[]])[] = [
    ['overloaded', () => refusal({ ...busy, estimatedWaitMs: 1 }), [0, 1, 1, 2]],
    ['discarded', () => refusal(busy), [0, 1, 0, 1, 2]],
    ['unanswered', losingResponse, [0, 1, 0, 1, 2]],
  ]
  for (const [name, fault, expected] of cases) {
    const sequences: number[] = []
    await load(name, threeParts, sent =>
      sent.name === 'StageRows' && sequences.push(sequenceOf(sent)) === 2 ? fault(sent) : undefined,
    )
    t.same([sequences, (await rowsOf(name)).length], [expected, threeParts], name)
  }
})

await t.test('an attempt that has outlasted the time limit is repeated', async t => {
  const fault = atFirst('StageRows', async ({ deliver }) => {
    const [response] = await Promise.all([deliver(), split('paced/1001'), sleep(1_100)])
    return response
  })
  await load('paced', 2, fault, 1_000)
  t.same(await rowsOf('paced'), ['paced/1000=old', 'paced/1001=old'])
})

await t.test('a store that keeps refusing a file ends the call with its reason', async t => {
  const cases: readonly (readonly [ServerError, RegExp])[] = [
    [{ kind: 'ServerIsBusy', reason: 'no space', backoffMs: 1 }, /could not be staged.*no space/],
    [{ kind: 'ServerIsBusy', reason: 'long queue', backoffMs: 1, estimatedWaitMs: 1 }, /overloaded.*long queue/],
    [{ kind: 'InvalidArgument', reason: 'bad row' }, /^bad row$/],
  ]
  for (const [error, message] of cases) {
    const loading = load('refused', 1, ({ name }) => (name === 'StageRows' ? refusal(error) : undefined), 300)
    await t.rejects(loading, { message })
  }
})

await t.test('an ingest is not repeated once GC may have collected a later delete', async t => {
  const fault = atFirst('IngestFiles', async ({ deliver }) => {
    await deliver()
    await sleep(200)
    await client.transact(txn => txn.delete('gc/1000'))
    const ts = await client.pd.tso(1)
    while ((await client.pd.raiseSafePoint(ts)).safePoint < ts) await sleep(50)
    // The stores learn the safe point from their heartbeats.
    await sleep(2_000)
    return noResponse
  })
  await t.rejects(load('gc', 2, fault), { code: 'TargetMismatch', message: /safe point \d+ has passed that attempt/ })
  t.same(await rowsOf('gc'), ['gc/1001=old'])
})

const barriers = async (): Promise<readonly { readonly owner: string; readonly ts: Ts }[]> =>
  (await client.pd.getGcStatus()).barriers.filter(({ owner }) => owner.startsWith('restore-'))

/** Raises the safe point as far as the barriers allow. */
async function collect(): Promise<void> {
  const ts = await client.pd.tso(1)
  const allowed = (await barriers())[0]?.ts ?? ts
  while ((await client.pd.raiseSafePoint(ts)).safePoint < allowed) await sleep(50)
}

/** Stores collect at their own pace, so the rows alone would not always show that the delete was at risk. */
async function deleteAndCollect(t: Test, key: string): Promise<void> {
  const beforeTs = await client.pd.tso(1)
  await client.transact(txn => txn.delete(key))
  await collect()
  t.ok((await client.pd.getGcStatus()).safePoint < beforeTs, 'the safe point stays below the delete')
  await sleep(2_000)
}

/** Loses the response to the first ingest, and runs `between` just before a store gets the next file's. */
function beforeRepetition(between: () => Promise<void>): Fault {
  const files = new Set<string>()
  return async sent => {
    if (sent.name !== 'IngestFiles') return undefined
    const file = String((sent.request as Requests['IngestFiles']).fileIds)
    if (files.has(file)) return undefined
    if (files.add(file).size === 1) return await losingResponse(sent)
    await between()
    return undefined
  }
}

await t.test('GC spares a delete while an ingest is repeated', async t => {
  const fault = beforeRepetition(() => deleteAndCollect(t, 'race/1000'))
  await load('race', 2, fault)
  t.same([await rowsOf('race'), await barriers()], [['race/1001=old'], []])
})

await t.test('GC spares a delete while rows are repeated through the log', async t => {
  const lose = atFirst('KvIngest', async ({ deliver }) => {
    await deliver()
    await deleteAndCollect(t, 'log/1000')
    return noResponse
  })
  await load('log', 2, sent => {
    if (sent.name === 'StageRows') return underCollectedDelete
    // A request without rows only finds the leader.
    return (sent.request as Partial<Requests['KvIngest']>).isRangeUnused === true ? lose(sent) : undefined
  })
  t.same([await rowsOf('log'), await barriers()], [['log/1001=old'], []])
})

await t.test('a repetition that has lost its barrier is reported', async t => {
  const fault = beforeRepetition(async () => {
    for (const { owner } of await barriers()) await client.pd.dropGcBarrier(owner)
    await collect()
  })
  await t.rejects(load('lost', 2, fault), { code: 'TargetMismatch', message: /may have returned/ })
})

await t.test('an ingest waits beyond its time limit for as long as its flushes would stall the engine', async t => {
  const stats = Reflect.get(MemEngine.prototype, 'stats')
  let level0Files: number = ingestLimits.level0.proposeFilesMax
  t.capture(MemEngine.prototype, 'stats', function (this: MemEngine) {
    return { ...stats.call(this), level0Files }
  })
  const timeoutMs = 3_000
  const loaded = load('stall', 1, () => undefined, timeoutMs)
  await Promise.race([loaded, sleep(1.5 * timeoutMs)])
  t.strictSame(await rowsOf('stall'), [])
  level0Files = 0
  await loaded
  t.strictSame(await rowsOf('stall'), ['stall/1000=old'])
})
