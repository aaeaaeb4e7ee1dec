// What raw scans cost behind deleted keys, in steps of the engine. engine-differential.test.ts checks their results at random.
import t, { type Test } from 'tap'
import { Cf, type EngineReader, type ScanOptions, type ScanPage } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { allCaches } from '../../src/engine/engine-knobs.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { seededRandom } from '../raft/random.js'
import { awaited, flushed, ingest, key, sealed, temporaryFolder, text } from './helpers.js'

const idMax = 9_999_999
/** More than a scan passes on the event loop. */
const deletedCount = 10_000
/** The tombstones between two pauses of the iterator, and the seek that follows. */
const pauseSteps = 256 + 8
const numbers = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at)

/** Keys with numbers, which a scan in its direction reaches in ascending order. */
class Queue {
  readonly engine: RocksEngine
  readonly #options: ScanOptions

  constructor(t: Test, reverse: boolean, emptyRanges = true) {
    const folder = temporaryFolder()
    this.engine = openRocksEngine({
      path: folder.path,
      memtableBytes: 256 << 20,
      caches: { ...allCaches, emptyRanges },
    })
    const range = { start: key('q'), end: key('r') }
    this.#options = { cf: Cf.Default, ...range, rowsMax: 1, bytesMax: 1 << 20, reverse, usesEmptyRanges: true }
    t.teardown(async () => {
      await this.engine.close()
      folder.remove()
    })
  }

  key(id: number): Uint8Array {
    return key(`q${String(this.#options.reverse ? idMax - id : id).padStart(7, '0')}`)
  }

  puts(ids: readonly number[]): Uint8Array {
    return ids.reduce((batch, id) => batch.put(Cf.Default, this.key(id), key(String(id))), new BatchWriter()).finish()
  }

  put(ids: readonly number[]): void {
    this.engine.write(this.puts(ids))
  }

  remove(ids: readonly number[]): void {
    this.engine.write(ids.reduce((batch, id) => batch.del(Cf.Default, this.key(id)), new BatchWriter()).finish())
  }

  /** Puts and deletes the first `deletedCount` items. */
  used(): this {
    this.put(numbers(0, deletedCount))
    this.remove(numbers(0, deletedCount))
    return this
  }

  /** Reads the first item as a store does: on the event loop if it can. */
  async head(reader: EngineReader = this.engine): Promise<{ id: number | undefined; steps: number; isHot: boolean }> {
    const before = this.engine.stats().scanSteps!
    const hot = reader.tryScan(this.#options)
    const { rows } = hot === 'cold' ? await awaited<ScanPage>(done => reader.scanLater(this.#options, done)) : hot
    const id = rows[0] && Number(text(rows[0].value))
    return { id, steps: this.engine.stats().scanSteps! - before, isHot: hot !== 'cold' }
  }

  /** Puts, finds and deletes each item in turn. @returns the steps of each scan */
  async serve(ids: readonly number[]): Promise<number[]> {
    const costs: number[] = []
    for (const id of ids) {
      this.put([id])
      const head = await this.head()
      if (head.id !== id) throw new Error(`found ${head.id} instead of ${id}`)
      if (!head.isHot) throw new Error(`the scan for ${id} passed too many keys for the event loop`)
      this.remove([id])
      costs.push(head.steps)
    }
    return costs
  }
}

const sum = (values: readonly number[]): number => values.reduce((left, right) => left + right, 0)

function atMost(t: Test, steps: number, stepsMax: number, what: string): void {
  t.ok(steps <= stepsMax, `${what}: ${steps} steps, at most ${stepsMax}`)
}

for (const reverse of [false, true]) {
  const scan = reverse ? 'reverse scan' : 'scan'

  void t.test(`a ${scan} of an old queue costs what it did at first`, async t => {
    const queue = new Queue(t, reverse)
    const costs = await queue.serve(numbers(0, 6_000))
    atMost(t, Math.max(...costs), pauseSteps, 'the longest scan')
    atMost(t, sum(costs.slice(-1_000)), 1.2 * sum(costs.slice(0, 1_000)), 'the last 1,000 scans')
    t.ok(queue.engine.stats().emptyRanges!.count <= 16, 'the queue has a few ranges')
  })

  void t.test(`only the first ${scan} walks through deleted keys`, async t => {
    const queue = new Queue(t, reverse).used()
    t.ok((await queue.head()).steps > deletedCount)
    await flushed(queue.engine)
    const random = seededRandom(1)
    const costs = await queue.serve(numbers(0, 200).map(() => random.below(deletedCount)))
    atMost(t, Math.max(...costs), 3 * pauseSteps, 'items that are put among the deleted ones')

    queue.put([0])
    await queue.head()
    const head = await queue.head()
    t.match(head, { id: 0, isHot: true })
    atMost(t, head.steps, 2 * pauseSteps, 'behind an item that stays')
  })

  void t.test(`a ${scan} finds the rows that a range must not hide`, async t => {
    const queue = new Queue(t, reverse).used()
    const { engine } = queue
    const without = engine.snapshot()
    queue.put([7_000])
    const withRow = engine.snapshot()
    t.equal((await queue.head(without)).id, undefined)
    t.equal((await queue.head()).id, 7_000, 'a put that followed the snapshot, before any range was wanted')
    t.equal((await queue.head(without)).id, undefined)
    t.equal((await queue.head()).id, 7_000, 'also when that snapshot is read again')

    queue.remove([7_000])
    t.equal((await queue.head()).id, undefined)
    t.equal((await queue.head(withRow)).id, 7_000, 'a snapshot from before the delete')
    for (const snapshot of [without, withRow]) snapshot.release()

    await ingest(await sealed(engine.stage(key('q'), key('r')), [queue.puts([5_000])]))
    t.equal((await queue.head()).id, 5_000, 'an ingested row')
  })
}

void t.test('a put that races with the first scan is visible, and the rest of the range is kept', async t => {
  const queue = new Queue(t, false)
  await queue.serve(numbers(0, 200))
  const before = queue.used().engine.snapshot()
  queue.put([7_000])
  t.equal((await queue.head(before)).id, undefined)
  before.release()
  t.match(await queue.head(), { id: 7_000, isHot: true })
})

void t.test('puts enter the journal only while a range is remembered or wanted', async t => {
  const queue = new Queue(t, false).used()
  const figures = (): { count: number; bytes: number } => queue.engine.stats().emptyRanges!
  t.ok(figures().bytes < 1_024, 'no journal is allocated')

  /** Whether a scan can add a range although a put has followed its snapshot, which takes the journal. */
  const addsAfterPut = async (): Promise<boolean> => {
    const snapshot = queue.engine.snapshot()
    queue.put([idMax])
    await queue.head(snapshot)
    snapshot.release()
    return figures().count > 0
  }
  t.notOk(await addsAfterPut())
  t.ok(await addsAfterPut(), 'the first scan has started the journal')

  queue.engine.write(new BatchWriter().deleteRange(Cf.Lock, key('q'), key('r')).finish())
  t.equal(figures().count, 0)
  queue.put(numbers(1_000_000, 30_000))
  t.notOk(await addsAfterPut(), 'the journal has stopped')
})

void t.test('with the cache turned off, raw scans remember nothing', async t => {
  const queue = new Queue(t, false, false).used()
  queue.put([deletedCount])
  for (let round = 0; round < 2; round++) t.match(await queue.head(), { id: deletedCount, isHot: false })
  t.match(queue.engine.stats().emptyRanges, { count: 0, jumps: 0 })
})
