/** Raft snapshots that arrive: which of them a store keeps a place for. */
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { StorageError, type ServerError } from '../../../src/common/errors.js'
import { logIndex, peerId, regionId, storeId, term, ts } from '../../../src/common/ids.js'
import { noIngests } from '../../../src/meta/files/ingest-history.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { Cf, type StageDone } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { MemEngine } from '../../../src/engine/mem-engine.js'
import { message } from '../../../src/raft/message.js'
import { MessageType } from '../../../src/raft/types.js'
import { noMerges } from '../../../src/store/replica/apply/merge-records.js'
import { DiskMonitor } from '../../../src/store/health/disk-monitor.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { SnapshotReceiver } from '../../../src/store/snapshot/snapshot-receiver.js'
import { encodeSnapshotData } from '../../../src/store/replica/apply/state-records.js'
import { crc32c } from '../../../src/wire/crc32c.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'

const self = storeId(3)

/**
 * @param runs  what the engine has yet to do
 * @param failure  the result of every staged write
 * @param clock  the store's monotonic clock
 */
function receiver(
  snapshotConcurrencyMax: number,
  runs: (() => void)[] = [],
  freeBytes = Infinity,
  failure?: StorageError,
  clock = { monotonicMs: () => 0 },
): SnapshotReceiver {
  const failing = {
    stage: () => ({
      add: (_rows: Uint8Array, done: StageDone) => {
        done(failure)
      },
      discard: () => {},
    }),
  }
  const engine = failure === undefined ? new MemEngine({ defer: run => runs.push(run) }) : failing
  const disk = new DiskMonitor(self, 0, () => ({
    capacityBytes: freeBytes,
    availableBytes: freeBytes,
    quotaBytes: freeBytes,
  }))
  return new SnapshotReceiver(
    {
      deps: { storeId: self, engine },
      config: { snapshotConcurrencyMax },
      counters: {},
      env: { clock, log: () => {}, failpoint: () => {} },
      guarded: (run: () => void) => {
        run()
      },
      checksum: (bytes: Uint8Array, before: number) => crc32c(bytes, 0, bytes.length, before),
    } as unknown as StoreShared,
    bytes => disk.snapshotRefusal(bytes),
    () => {},
    () => disk.claim(),
  )
}

function snapshotOf(id: number, snapshotId: string, inTerm: number): RaftEnvelope {
  const region: Region = {
    regionId: regionId(id),
    startKey: emptyBytes,
    endKey: emptyBytes,
    epoch: { confVer: 1, version: 1 },
    peers: [
      { peerId: peerId(10), storeId: storeId(1), role: 'voter' },
      { peerId: peerId(12), storeId: self, role: 'learner' },
    ],
  }
  const confState = {
    voters: [peerId(10)],
    learners: [peerId(12)],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  }
  const data = encodeSnapshotData({ snapshotId, region, safePoint: ts(0n), merge: noMerges, ingests: noIngests })
  const snapshot = { meta: { index: logIndex(50), term: term(inTerm), confState }, data }
  return {
    ...region,
    from: region.peers[0]!,
    to: region.peers[1]!,
    isTombstone: false,
    message: message({ type: MessageType.Snapshot, from: peerId(10), to: peerId(12), term: term(inTerm), snapshot }),
  }
}

t.test('a snapshot that its sender gave up takes no place from the next one of the region', t => {
  const store = receiver(1)
  const begin = (id: number, snapshotId: string, inTerm: number): ServerError['kind'] | 'taken' => {
    let outcome: ServerError | undefined
    store.begin(snapshotId, snapshotOf(id, snapshotId, inTerm), 0, error => {
      outcome = error
    })
    return outcome?.kind ?? 'taken'
  }
  t.equal(begin(7, '1-7-50-1', 6), 'taken')
  t.equal(begin(8, '1-8-50-2', 6), 'ServerIsBusy', 'another region waits')
  t.equal(begin(7, '1-7-50-3', 6), 'taken', 'the same leader begins again')
  t.equal(begin(7, '2-7-50-1', 7), 'taken', 'a later leader')
  t.equal(begin(7, '1-7-50-4', 6), 'ServerIsBusy', 'one that leads no more')
  t.equal(store.count, 1)
  t.end()
})

t.test('a snapshot whose sender is silent keeps no other region waiting, and can still finish', t => {
  let nowMs = 0
  const runs: (() => void)[] = []
  const store = receiver(1, runs, Infinity, undefined, { monotonicMs: () => nowMs })
  let outcome = ''
  const done = (error: ServerError | undefined): void => {
    outcome = error?.kind ?? 'ok'
  }
  const begin = (id: number, afterMs: number): string => {
    nowMs += afterMs
    store.begin(`id-${id}`, snapshotOf(id, `id-${id}`, 6), 0, done)
    return outcome
  }
  const rows = new BatchWriter().put(Cf.Default, Uint8Array.of(1), new Uint8Array(100)).finish()
  t.equal(begin(7, 0), 'ok')
  store.chunk('id-7', 0, rows, crc32c(rows), done)
  t.equal(begin(8, 5_000), 'ServerIsBusy', 'the sender waits for this disk')
  for (const run of runs.splice(0)) run()
  t.equal(begin(8, 1_000), 'ServerIsBusy', 'a short pause')
  t.equal(begin(8, 4_000), 'ok', 'the sender is silent')
  t.equal(begin(9, 5_000), 'ServerIsBusy', 'silent snapshots have a limit too')
  store.end('id-7', 1, crc32c(rows), done)
  for (const run of runs) run()
  t.equal(store.take('id-7')?.bytes, rows.length)
  t.end()
})

t.test('a sender of invalid data loses its snapshot, and each of its calls gets a response', t => {
  const firstRefusal = (
    keys: readonly number[],
    { freeBytes = Infinity, crcError = 0 } = {},
  ): ServerError | undefined => {
    const runs: (() => void)[] = []
    const store = receiver(1, runs, freeBytes)
    const answers: (ServerError | undefined)[] = []
    const done = (error: ServerError | undefined): void => {
      answers.push(error)
    }
    const chunks = keys.map(key => new BatchWriter().put(Cf.Default, Uint8Array.of(key), new Uint8Array(100)).finish())
    store.begin('id', snapshotOf(7, 'id', 6), 10, done)
    for (const [at, rows] of chunks.entries()) store.chunk('id', at, rows, crc32c(rows), done)
    store.end('id', keys.length, crc32c(Buffer.concat(chunks)) + crcError, done)
    for (const run of runs) run()
    const refusal = answers.find(error => error !== undefined)
    t.same([answers.length, store.count], [keys.length + 2, refusal === undefined ? 1 : 0])
    return refusal
  }
  t.equal(firstRefusal([1, 2, 3]), undefined)
  t.match(firstRefusal([1, 3, 2]), { kind: 'InvalidArgument', reason: 'rows out of order' })
  t.match(firstRefusal([1, 2, 3], { crcError: 1 }), { kind: 'InvalidArgument', reason: 'incomplete or damaged' })
  t.match(firstRefusal([1, 2, 3], { freeBytes: 50 }), { kind: 'DiskFull' }, 'more than it said')
  t.match(firstRefusal(Array.from({ length: 100 }, (_, at) => at)), { kind: 'ServerIsBusy' }, 'it waits for no answer')
  t.end()
})

t.test('a failed write makes the sender back off, and only a full disk is reported as one', t => {
  const reasons = { noSpace: 'no disk space for a snapshot: cause', io: 'cannot write a snapshot to disk (io): cause' }
  for (const code of ['noSpace', 'io'] as const) {
    const store = receiver(1, [], Infinity, new StorageError(code, 'cause'))
    const rows = new BatchWriter().put(Cf.Default, Uint8Array.of(1), new Uint8Array(100)).finish()
    const refusals: (ServerError | undefined)[] = []
    store.begin('id', snapshotOf(7, 'id', 6), 10, () => {})
    store.chunk('id', 0, rows, crc32c(rows), error => {
      refusals.push(error)
    })
    t.same(refusals, [{ kind: 'DiskFull', storeIds: [self], reason: reasons[code] }])
    t.equal(store.count, 0)
  }
  t.end()
})

t.test('an ingested file that is kept for a lagging replica takes no space from a snapshot', t => {
  const disk = new DiskMonitor(self, 10, () => ({ capacityBytes: 200, availableBytes: 100, quotaBytes: 100 }))
  // The quota already lacks the 60 bytes that the engine has ingested.
  disk.sealed = { bytes: 80, spentBytes: 60 }
  t.equal(disk.snapshotRefusal(70), undefined)
  t.match(disk.snapshotRefusal(71), { kind: 'DiskFull' })
  t.end()
})
