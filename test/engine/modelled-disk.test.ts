/** Reads that miss the block cache, on a disk whose page cache and pace the test controls. modelled-disk-child.ts has the scenarios. */
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { batchReads, loadRows, secondKeyspaceRow, shortReads } from '../../bench/cold-reads/cold-engine.js'
import { runOnModelledDisk } from '../../bench/harness/modelled-disk.js'
import { temporaryFolder } from './helpers.js'
import { rowsIn } from './shaped-engine.js'

const folder = temporaryFolder()
t.teardown(folder.remove)
await loadRows(folder.path, [...rowsIn(0, 40_000), secondKeyspaceRow])

function observe(scenarios: readonly string[], fault?: 'flaky' | 'refusing'): Record<string, unknown> {
  const child = fileURLToPath(new URL('./modelled-disk-child.js', import.meta.url))
  const { status, stdout, stderr } = runOnModelledDisk([child, folder.path, ...scenarios], { fault })
  if (status !== 0) throw new Error(stderr)
  return JSON.parse(stdout) as Record<string, unknown>
}

const forEach = (reads: object, expected: unknown): unknown =>
  Object.fromEntries(Object.keys(reads).map(name => [name, expected]))

const observed = observe([
  'depth',
  'besideBatches',
  'keyspaces',
  'progress',
  'progressInQueue',
  'onLoop',
  'loopLimits',
  'lookUps',
  'sameResults',
])

t.test('at least 56 of 64 uncached reads are at the disk together', async t => {
  t.strictSame(observed['depth'], forEach(shortReads, { isDeep: true, areRight: true }))
})

t.test('large batches have four slices at the disk, and a get does not wait for them', async t => {
  const expected = { ofBatches: 128, ofGet: 1, isCachedServed: true, areRight: true }
  t.strictSame(observed['besideBatches'], forEach(batchReads, expected))
})

t.test("a keyspace's batch does not wait for the 200 batches of another", async t => {
  for (const [name, place] of Object.entries(observed['keyspaces'] as Record<string, number>))
    t.ok(place < 100, `${name}: after ${place} of them`)
})

t.test('a batch that makes progress does not look like a read that hangs', async t => {
  t.strictSame(observed['progress'], { changesWithSlice: true, staysWhileHeld: true })
})

t.test('nor does a batch that waits in a queue that moves', async t => {
  t.equal(observed['progressInQueue'], 4, 'its two slices alone give at most three values')
})

t.test('the event loop reads the page cache only for raw gets, and never waits for the disk', async t => {
  for (const [name, seen] of Object.entries(observed['onLoop'] as object))
    t.strictSame(
      seen,
      { isAbsentCold: true, waits: 0, resident: name === 'raw get' || 'cold', wasResident: name === 'raw get' },
      name,
    )
})

t.test('the event loop limits its blocks, and seldom tries while the page cache misses', async t => {
  const { inTurn, inNextTurn, inRead, missesOf200 } = observed['loopLimits'] as Record<string, number>
  t.ok(inTurn! >= 1 && inTurn! <= 64, `${inTurn} blocks in one iteration`)
  t.equal(inNextTurn, 1)
  t.equal(inRead, 8)
  t.ok(missesOf200! >= 1 && missesOf200! <= 10, `${missesOf200} misses`)
})

t.test("the coprocessor's look-ups start the blocks of the following ones", async t => {
  t.strictSame(observed['lookUps'], { areRight: true, begunAhead: 63 })
})

t.test('slices and passes return what a blocking read returns', async t => {
  const expected = { wrong: [], damages: 0, hasMissed: true, wasRefused: false }
  t.strictSame(observed['sameResults'], expected)
  t.strictSame(observe(['sameResults'], 'flaky')['sameResults'], expected, 'when reads fail at random')
  t.strictSame(
    observe(['sameResults'], 'refusing')['sameResults'],
    { ...expected, hasMissed: false, wasRefused: true },
    'on a file system without RWF_NOWAIT',
  )
})
