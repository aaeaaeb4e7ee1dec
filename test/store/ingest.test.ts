import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { StorageError } from '../../src/common/errors.js'
import { logIndex, peerId, regionId, ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { singleKey } from '../../src/common/keys/request-range.js'
import type { TikvFile } from '../../src/meta/files/tikv-file.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { WriteType } from '../../src/mvcc/write.js'
import { MessageType } from '../../src/raft/types.js'
import { ingestFiles } from '../../src/txn/ingest/ingest-files.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import { Importing, rowsOf, version, type Outcome } from './ingest-kit.js'

await t.test('a leader proposes no ingest that it could not apply itself', async t => {
  const stores = new Importing({ reserveDiskBytes: 1e6 })
  const { store, engine } = stores.elect()
  const files = engine!.ingestFiles
  /** Stages a row, breaks something, and ingests the row. */
  const attempt = (harm: () => void): unknown => {
    const staged = stores.stage(rowsOf('v', 'a'))
    harm()
    const { lastIndex } = stores.infoOn(1, 1)!
    const outcome = stores.propose(
      stores.wait(done => {
        store!.ingests.prepare(stores.context(stores.region()), staged.ok ? [staged.value] : [], done)
      }),
    )
    t.equal(stores.infoOn(1, 1)!.lastIndex, lastIndex, 'nothing is proposed')
    Reflect.deleteProperty(files, 'check')
    return outcome
  }
  const failWith = (code: StorageError['code']) => (): void => {
    files.check = ([file], done) => {
      done({ file: file!, error: new StorageError(code, 'injected') })
    }
  }
  const lose = (): void => {
    files.remove(files.list()[0]!)
  }
  t.match(attempt(lose), { error: { code: 'FileNotStaged', reason: /is missing\): write it again/ } })
  t.equal(stores.metric(1, 'ingest_staged_files'), 0, 'the lost file is forgotten')
  t.match(attempt(failWith('io')), { error: { kind: 'ServerIsBusy', reason: /injected/ } })
  t.match(attempt(failWith('noSpace')), { error: { kind: 'DiskFull' } })
  const fill = (): void => {
    stores.availableBytes = 1_000
    stores.world.runFor(1_500)
  }
  t.match(attempt(fill), { error: { kind: 'DiskFull' } })
  stores.availableBytes = 1e9
  stores.world.runFor(1_500)
  t.ok(stores.ingest(rowsOf('v', 'a')).ok)
  stores.mustHave(t, { a: 'v' })
  t.equal(stores.figure('store_peers_damaged'), 0)
  t.match(attempt(failWith('corruption')), { error: { kind: 'ServerIsBusy' } })
  t.equal(stores.figure('store_peers_damaged'), 1)
})

await t.test('no replica serves a read while its engine ingests', async t => {
  const stores = new Importing()
  const prepared = stores.prepare(rowsOf('v', 'a', 'b'))
  const held = stores.machines.map(({ engine }) => {
    const files = engine!.ingestFiles
    const ingest = files.ingest.bind(files)
    const calls = [] as (() => void)[]
    files.ingest = (...call) => {
      calls.push(() => {
        ingest(...call)
      })
    }
    return calls
  })
  if (prepared.ok)
    prepared.value.propose(
      () => {},
      () => {},
    )
  stores.must('every replica ingests', () => held.every(calls => calls.length > 0))
  const seen: unknown[] = []
  for (const machine of stores.machines) {
    const context = { ...stores.context(stores.region(1)), peerId: peerId(0) }
    const done = (result: Outcome<unknown>): void => {
      seen.push(result.ok && stores.row(machine, 'b'))
    }
    machine.store!.readReplica(context, singleKey(utf8('b')), logIndex(0), done)
    if (machine === stores.leader(1)) machine.store!.read(context, singleKey(utf8('b')), done)
  }
  stores.world.until(() => seen.length > 0, 50)
  t.same(seen, [])
  for (const calls of held) calls[0]!()
  stores.must('the reads end', () => seen.length === 4)
  t.same(seen, ['v', 'v', 'v', 'v'])
})

await t.test('followers fetch a file before its small entry, and every store removes it afterwards', async t => {
  const stores = new Importing()
  stores.mustPut('a', 'old')
  let entryBytes = 0
  stores.onSend = ({ message }) => {
    for (const { data } of message.entries) entryBytes = Math.max(entryBytes, data.length)
  }
  const value = 'x'.repeat(10_000)
  t.match(stores.ingest(rowsOf(value, 'a', 'b')), { ok: true })
  t.equal(stores.mustGet('a'), value)
  t.ok(entryBytes < 100)
  stores.mustHave(t, { a: value, b: value })
  t.same(
    [1, 2, 3].map(store => stores.metric(store, 'ingest_files_fetched_total')),
    [0, 1, 1],
  )
  t.equal(stores.snapshots, 0)
})

await t.test('nothing is proposed without a majority, or in another epoch', async t => {
  const stores = new Importing({ electionTicksMin: 300 })
  const prepared = stores.prepare(rowsOf('v', 'a', 'z'))
  stores.splitOff('m')
  t.match(stores.propose(prepared), { error: { kind: 'EpochNotMatch' } })
  t.match(stores.ingest(rowsOf('v', 'a', 'z')), { error: { kind: 'KeyNotInRegion' } })
  stores.isolate(1)
  t.match(stores.prepare(rowsOf('v', 'z')), { error: { kind: 'ServerIsBusy', reason: /no majority/ } })
  stores.cut.clear()
  stores.mustHave(t, { a: undefined, z: undefined })
})

await t.test('an entry that follows a split in the log has no effect', async t => {
  const stores = new Importing()
  const prepared = stores.prepare(rowsOf('v', 'a', 'z'))
  stores.keeps = ({ message }) => message.type === MessageType.AppendResponse
  stores.on(1).store!.splitRegion(stores.context(stores.region()), [utf8('m')], () => {})
  stores.world.runFor(50)
  stores.world.at(stores.world.nowMs + 20, () => {
    stores.keeps = undefined
  })
  t.match(stores.propose(prepared), { error: { kind: 'EpochNotMatch' } })
  stores.mustHave(t, { a: undefined, z: undefined })
})

for (const point of ['ingest.before-flush', 'ingest.flushed', 'ingest.ingested', 'store.after-apply']) {
  await t.test(`a crash at ${point} keeps the order of the writes around an ingest and a split`, async t => {
    const stores = new Importing()
    stores.mustPut('a', 'before')
    const prepared = stores.prepare(rowsOf('file', 'a', 'b'))
    const victim = stores.on(3)
    let isIngested = false
    let crashes = 0
    stores.world.onFailpoint = (node, name) => {
      if (node !== 'store-3') return
      isIngested ||= name === 'ingest.ingested'
      if (name !== point || (!name.startsWith('ingest') && !isIngested) || crashes++ > 0) return
      stores.world.at(stores.world.nowMs, () => {
        stores.kill(victim)
      })
    }
    t.match(stores.propose(prepared), { ok: true })
    stores.mustPut('b', 'after')
    stores.splitOff('b')
    stores.must('the crash', () => victim.store === undefined)
    stores.start(victim)
    stores.mustHave(t, { a: 'file', b: 'after' })
    t.equal(stores.snapshots, 0, 'the file was kept')
  })
}

await t.test('a replica that was down fetches the file, or gets a snapshot once PD has counted it as down', async t => {
  for (const [downMs, isDown, restarts] of [
    [1_000, true, false],
    [15_000, true, false],
    [15_000, false, false],
    [15_000, false, true],
  ] as const) {
    const stores = new Importing()
    if (isDown) stores.downStores.add(3)
    stores.kill(stores.on(3))
    t.match(stores.ingest(rowsOf('file', 'a', 'b')), { ok: true })
    stores.mustPut('b', 'after')
    for (const store of restarts ? [1, 2] : []) stores.restart(store)
    stores.world.runFor(downMs)
    stores.start(stores.on(3))
    stores.mustHave(t, { a: 'file', b: 'after' })
    t.equal(stores.snapshots > 0, isDown && downMs > 5_000)
    stores.mustPut('c', 'later')
    stores.mustHave(t, { c: 'later' })
  }
})

await t.test('a replica without the file keeps the region available while it is needed for the quorum', async t => {
  const stores = new Importing()
  stores.kill(stores.on(3))
  stores.downStores.add(3)
  stores.ingest(rowsOf('file', 'a'))
  stores.world.runFor(15_000)
  stores.kill(stores.on(2))
  stores.start(stores.on(3))
  stores.world.runFor(5_000)
  for (const key of ['b', 'c', 'd']) {
    stores.mustPut(key, 'v')
    stores.world.runFor(700)
  }
  stores.start(stores.on(2))
  stores.mustHave(t, { a: 'file', d: 'v' })
})

await t.test('a merge source that lacks a file is replaced by a snapshot of the target', async t => {
  const stores = new Importing({ ingestIdleMs: 1_000 })
  const source = stores.splitOff('m')
  stores.lead(source, 1)
  const prepared = stores.prepare(rowsOf('file', 'a'), source)
  const { ingestFiles } = stores.on(3).engine!
  for (const file of ingestFiles.list()) ingestFiles.remove(file)
  stores.on(3).isStalled = true
  t.match(stores.propose(prepared), { ok: true })
  stores.merge(source, 1)
  stores.release(stores.on(3))
  stores.mustPut('b', 'after')
  stores.mustHave(t, { a: 'file', b: 'after' })
})

await t.test('a snapshot that a crash interrupts is requested again', async t => {
  const stores = new Importing()
  stores.kill(stores.on(3))
  stores.downStores.add(3)
  stores.ingest(rowsOf('file', 'a'))
  stores.world.runFor(15_000)
  stores.world.onFailpoint = (_node, name) => {
    if (name !== 'store.snapshot-vacant') return
    stores.world.onFailpoint = undefined
    stores.world.at(stores.world.nowMs, () => {
      stores.kill(stores.on(3))
    })
  }
  stores.start(stores.on(3))
  stores.must('the crash', () => stores.on(3).store === undefined)
  stores.start(stores.on(3))
  stores.mustHave(t, { a: 'file' })
})

await t.test('staging is bounded in size and rate, and orphans are removed', async t => {
  const stores = new Importing({ stagedBytesMax: 150_000, ingestBytesPerSecond: 100_000 })
  const large = rowsOf('x'.repeat(100_000), 'a')
  const timed = (): number => {
    const sinceMs = stores.world.nowMs
    t.match(stores.stage(large), { ok: true })
    return stores.world.nowMs - sinceMs
  }
  t.ok(Math.abs(timed() - 900) < 100)
  t.match(stores.stage(large), { error: { reason: /at most 150000.*import.max-staged-size/ } })
  stores.mustHave(t, { a: undefined })
  for (let ms = 0; ms < 3_000; ms += 2)
    stores.world.at(stores.world.nowMs + ms, () => {
      stores.get(stores.on(1), 'a')
    })
  stores.world.runFor(2_500)
  t.ok(timed() > 7_000, 'it gives way to reads')
  stores.availableBytes = 1_000
  stores.world.runFor(1_500)
  t.match(stores.stage(rowsOf('v', 'a')), { error: { kind: 'DiskFull' } })
})

await t.test('a version under a delete below the GC safe point is refused', async t => {
  const stores = new Importing()
  t.match(stores.ingest(version('a', 20n, WriteType.Delete)), { ok: true })
  stores.on(1).store!.onSafePoint(ts(30n))
  t.match(stores.ingest(version('a', 10n, WriteType.Put)), {
    error: { reason: /was deleted at 20, below the GC safe point 30/ },
  })
  t.match(stores.ingest(version('a', 25n, WriteType.Put)), { ok: true })
  t.match(stores.ingest(version('b', 10n, WriteType.Put)), { ok: true })
})

await t.test('after a restart, a file stays for a second entry that names it', async t => {
  const stores = new Importing({ electionTicksMin: 300 })
  stores.keeps = ({ to, message }) => to.storeId === 3 && message.type === MessageType.Append
  for (const round of ['first', 'second']) {
    stores.files = 0
    t.match(stores.ingest(rowsOf('file', 'a')), { ok: true }, round)
  }
  stores.must('the removal', () => [1, 2].every(store => stores.metric(store, 'ingest_staged_files') === 0))
  stores.restart(3)
  stores.keeps = undefined
  stores.mustHave(t, { a: 'file' })
  t.same([stores.metric(3, 'ingests_total'), stores.snapshots], [2, 0])
})

await t.test(
  'a replica without the file neither collects entries that it cannot apply, nor prevents an election',
  async t => {
    const stores = new Importing({ applyPendingBytesMax: 100_000 })
    const other = stores.splitOff('m')
    stores.kill(stores.on(3))
    stores.ingest(rowsOf('file', 'x'))
    for (let at = 0; at < 20; at++) stores.mustPut(`x${at}`, 'v'.repeat(10_000))
    stores.world.runFor(15_000)
    stores.kill(stores.on(2))
    stores.start(stores.on(3))
    stores.remove(1, 2)
    stores.lead(other, 3)
    stores.mustPut('a', 'other')
    stores.must('the rows', () => stores.row(stores.on(3), 'x') === 'file')
    stores.kill(stores.on(1))
    stores.start(stores.on(1))
    stores.mustPut('y', 'after')
    t.same(stores.fatal, [])
  },
)

await t.test('a follower that has lost a file of an entry in its log gets a snapshot', async t => {
  const stores = new Importing()
  const { ingestFiles: files } = stores.on(3).engine!
  const ingest = files.ingest.bind(files)
  const held = [] as (() => void)[]
  files.ingest = (...call) => {
    held.push(() => {
      ingest(...call)
    })
  }
  t.match(stores.ingest(rowsOf('file', 'a')), { ok: true })
  stores.must('the removal', () => [1, 2].every(store => stores.metric(store, 'ingest_staged_files') === 0))
  for (const file of files.list()) files.remove(file)
  files.ingest = ingest
  for (const run of held) run()
  stores.mustPut('b', 'after')
  stores.mustHave(t, { a: 'file', b: 'after' })
  t.ok(stores.snapshots > 0)
})

await t.test('a follower accepts an entry without effect although its file is gone', async t => {
  const stores = new Importing({ electionTicksMin: 300 })
  stores.kill(stores.on(3))
  const prepared = stores.prepare(rowsOf('v', 'a', 'z'))
  stores.keeps = ({ message }) => message.type === MessageType.AppendResponse
  stores.on(1).store!.splitRegion(stores.context(stores.region()), [utf8('m')], () => {})
  stores.world.runFor(50)
  stores.world.at(stores.world.nowMs + 20, () => {
    stores.keeps = undefined
  })
  t.match(stores.propose(prepared), { error: { kind: 'EpochNotMatch' } })
  stores.world.runFor(10_000)
  stores.start(stores.on(3))
  stores.mustPut('z', 'after')
  stores.mustHave(t, { a: undefined, z: 'after' })
})

await t.test('a bad record fails one ingest, and leaves the region open', async t => {
  const stores = new Importing()
  const { store, engine } = stores.elect()
  let bars = 0
  const handler = ingestFiles({
    store: store!,
    record: ({ write }) => {
      write(store!.termOf(regionId(1))!, respond => {
        respond(true)
      })
    },
    checkTs: (_ts, done) => {
      done({ ok: true, value: {} })
    },
    bar: () => {
      bars++
      return {
        isDisturbed: () => false,
        lift: () => {
          bars--
        },
      }
    },
  })
  const ingest = (records: Uint8Array): Outcome<unknown> => {
    const staged = stores.stage(records)
    const context = stores.context(stores.region())
    return staged.ok
      ? stores.wait(done => {
          handler({ context, fileIds: [staged.value] }, done, {} as RpcHandlerContext)
        })
      : staged
  }
  engine!.write(new BatchWriter().put(Cf.Lock, encodeBytes(utf8('a')), utf8('junk')).finish())
  t.match(ingest(version('a', 5n, WriteType.Put)), { error: { reason: /not a lock record/ } })
  const withZero = Buffer.concat([version('b', 0n, WriteType.Put), version('c', 5n, WriteType.Put)])
  t.match(ingest(withZero), { error: { reason: /commit timestamp 0/ } })
  t.match(ingest(version('b', 5n, WriteType.Put)), { ok: true })
  t.equal(bars, 0)
})

await t.test('a download and its conversion keep to the free space', async t => {
  const stores = new Importing()
  const { store, engine } = stores.elect()
  const create = engine!.ingestFiles.create.bind(engine!.ingestFiles)
  const limits: number[] = []
  engine!.ingestFiles.create = () => ({
    ...create(),
    convert: (_file, bytesMax) => {
      limits.push(bytesMax)
    },
  })
  const opened = store!.ingests.open(new Uint8Array(16), { regionId: regionId(1), version: 1 })
  if (!opened.ok) throw new Error(opened.error.kind)
  t.equal(opened.value.touch(), undefined)
  stores.availableBytes = 1_000
  stores.world.runFor(1_500)
  t.match(opened.value.touch(), /1000 bytes are free/)
  opened.value.convert({} as TikvFile, () => {})
  t.same(limits, [0])
  opened.value.discard()
  t.match(opened.value.touch(), /write it again/)
})

await t.test('a follower that has missed many ingests does not need a heartbeat for each', async t => {
  const stores = new Importing({ ingestIdleMs: 20_000, logGcCountLimit: 10_000 })
  const keys = Array.from({ length: 60 }, (_, at) => `k${at}`)
  stores.isolate(3)
  for (const key of keys) t.ok(stores.ingest(rowsOf('v', key)).ok)
  const snapshots = stores.snapshots
  let appends = 0
  stores.onSend = ({ to, message }) => {
    if (to.storeId === 3 && message.entries.length > 0) appends++
  }
  stores.cut.clear()
  stores.must('the last ingest', () => stores.row(stores.on(3), keys.at(-1)!) === 'v')
  t.equal(stores.snapshots, snapshots, 'it has caught up from the log')
  t.ok(appends <= 6, `${appends} appends`)
  stores.mustHave(t, Object.fromEntries(keys.map(key => [key, 'v'])))
})
