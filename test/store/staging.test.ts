import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { regionId } from '../../src/common/ids.js'
import type { Result } from '../../src/common/result.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { FileUpload, PreparedIngest, StoreConfig } from '../../src/store/api.js'
import { ingestLimits } from '../../src/store/ingest/limits.js'
import { Stores } from './situation-kit.js'

type Outcome<T> = Result<T, ServerError>
const row = (key: string, bytes: number): Uint8Array =>
  new BatchWriter().put(Cf.Default, utf8(key), new Uint8Array(bytes).fill(120)).finish()
/** What staging leaves free of the test kit's disk, beyond the reserve. */
const marginBytes = 1e8

class Staging extends Stores {
  #files = 0

  constructor(config: Partial<StoreConfig>) {
    super(3, { reserveDiskBytes: 1_000_000, ...config })
    this.elect()
  }

  get followers(): number[] {
    return [1, 2, 3].filter(store => this.on(store) !== this.leader())
  }

  stagedBytes(store: number): number {
    return this.on(store).store!.metrics()['ingest_staged_bytes']!
  }

  open(store: number, fileId = new Uint8Array(16).fill(++this.#files)): FileUpload {
    const target = { regionId: regionId(1), version: this.region(1).epoch.version }
    const opened = this.on(store).store!.ingests.open(fileId, target)
    if (!opened.ok) throw new Error(JSON.stringify(opened.error))
    return opened.value
  }

  wait<T>(start: (done: (result: Outcome<T>) => void) => void): Outcome<T> {
    let outcome: Outcome<T> | undefined
    start(result => {
      outcome = result
    })
    this.must('a response', () => outcome !== undefined)
    return outcome!
  }

  /** Stages a file on the leader, and has a majority fetch it. */
  prepare(records: Uint8Array): PreparedIngest {
    const leader = this.leader()!
    const fileId = new Uint8Array(16).fill(255)
    const upload = this.open(leader.id, fileId)
    this.wait(done => upload.add(records, done))
    this.wait(done => upload.seal(done))
    const prepared = this.wait<PreparedIngest>(done => {
      leader.store!.ingests.prepare(this.context(this.region(1)), [fileId], done)
    })
    if (!prepared.ok) throw new Error(JSON.stringify(prepared.error))
    return prepared.value
  }

  /**
   * Ingests a row while a follower is down, and restarts that follower. It then needs the file for a committed entry.
   */
  ingestWithout(store: number, records: Uint8Array): void {
    this.kill(this.on(store))
    const prepared = this.prepare(records)
    this.wait(done => prepared.propose(() => {}, done))
    this.start(this.on(store))
  }

  /** Takes every upload slot of a store, and puts it 128 s into debt at 100 kB/s. */
  flood(store: number): void {
    for (let at = 0; at < ingestLimits.uploadsMax; at++) this.open(store).add(row('a', 100_000), () => {})
  }
}

await t.test('callers cannot pass one space check together, and every end releases the space', async t => {
  const stores = new Staging({ ingestIdleMs: 20_000 })
  stores.availableBytes = 1_000_000 + marginBytes + 1_000_000
  const outcomes: string[] = []
  const uploads = Array.from({ length: 8 }, () => stores.open(1))
  for (const upload of uploads)
    upload.reserveScratch(240_000, 0, result => outcomes.push(result.ok ? 'ok' : result.error.kind))
  t.same(outcomes, ['ok', 'ok'], 'each takes as much again for its rows')
  uploads[0]!.discard()
  stores.world.runFor(100)
  t.same(outcomes, ['ok', 'ok', 'ok'], 'a cancelled upload makes way for one that waits')
  stores.world.runFor(ingestLimits.spaceWaitMs + 1_500)
  t.same(outcomes.slice(3), Array(5).fill('DiskFull'))
  t.equal(stores.stagedBytes(1), 960_000)
  t.match(
    stores.wait(done => uploads[1]!.add(Uint8Array.of(1), done)),
    { error: { kind: 'InvalidArgument' } },
  )
  stores.world.runFor(100)
  t.equal(stores.stagedBytes(1), 480_000, 'a failed one')
  stores.world.runFor(20_000)
  t.equal(stores.stagedBytes(1), 0, 'an idle one')
})

await t.test('of uploads that each fit alone, and restart at once when refused, the oldest finishes', async t => {
  const stores = new Staging({ stagedBytesMax: 110_000, ingestBytesPerSecond: 100_000 })
  let finished = 0
  let peakBytes = 0
  const write = (upload: FileUpload, page: number): void => {
    upload.add(row(`k${page}`, 10_000), added => {
      peakBytes = Math.max(peakBytes, stores.stagedBytes(1))
      if (added.ok && page < 9) return write(upload, page + 1)
      upload.discard()
      if (added.ok) finished++
      else stores.world.at(stores.world.nowMs + 1, () => write(stores.open(1), 0))
    })
  }
  for (let at = 0; at < 8; at++) write(stores.open(1), 0)
  stores.world.until(() => finished === 8, 60_000)
  t.equal(finished, 8)
  t.ok(peakBytes <= 110_000)
})

await t.test('the fetch for a preparation gets a slot and the rate before uploads', async t => {
  const stores = new Staging({ ingestBytesPerSecond: 100_000 })
  for (const store of stores.followers) stores.flood(store)
  stores.world.runFor(100)
  const sinceMs = stores.world.nowMs
  stores.prepare(row('b', 100_000))
  t.ok(stores.world.nowMs - sinceMs < 2_500, 'a second on the leader, and one on the followers')
})

await t.test('so does the fetch for a committed entry', async t => {
  const stores = new Staging({ ingestBytesPerSecond: 100_000 })
  const [store = 0] = stores.followers
  stores.ingestWithout(store, row('b', 100_000))
  stores.flood(store)
  stores.world.runFor(3_000)
  t.equal(stores.row(stores.on(store), 'b')?.length, 100_000)
})

await t.test('the fetch for a committed entry takes the space of an upload', async t => {
  const stores = new Staging({})
  const [store = 0] = stores.followers
  stores.ingestWithout(store, row('b', 1_000_000))
  const upload = stores.open(store)
  stores.availableBytes = 1_000_000 + marginBytes + 4_000_000
  upload.reserveScratch(2_000_000, 0, () => {})
  stores.availableBytes = 5_000_000
  stores.world.until(() => stores.row(stores.on(store), 'b') !== undefined, 3_000)
  t.equal(stores.row(stores.on(store), 'b')?.length, 1_000_000)
  t.match(upload.touch(), /goes first/)
})
