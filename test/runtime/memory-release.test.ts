// When a store collects its garbage and trims malloc's arenas, in virtual time.
import t from 'tap'
import { MemoryRelease, releaseCheckMs } from '../../src/runtime/process/memory-release.js'

const mib = 1 << 20

/** A process with a limit of 1,000 MiB and an interval of 10 s. Sizes are in MiB. */
class Process {
  nowMs = 0
  native = 100
  live = 30
  garbage = 0
  utilization = 1
  pauseMs = 50
  readonly collections: number[] = []
  readonly trims: number[] = []
  readonly #release = new MemoryRelease(
    {
      nowMs: () => this.nowMs,
      residentBytes: () => (this.native + this.live + this.garbage) * mib,
      heapBytes: () => (this.live + this.garbage) * mib,
      utilization: () => this.utilization,
      collect: () => {
        this.collections.push(this.nowMs)
        this.garbage = 0
        this.nowMs += this.pauseMs
      },
      trim: () => {
        this.trims.push(this.nowMs)
      },
    },
    1_000 * mib,
    10_000,
  )

  run(seconds: number, garbagePerCheck = 0): void {
    for (const untilMs = this.nowMs + 1_000 * seconds; this.nowMs < untilMs;) {
      this.nowMs += releaseCheckMs
      this.garbage += garbagePerCheck
      this.#release.check()
    }
  }
}

void t.test('a busy store below its limit only trims, also across short gaps in its load', async t => {
  const store = new Process()
  store.garbage = 300
  for (const utilization of [1, 0, 1, 0]) {
    store.utilization = utilization
    store.run(20)
  }
  t.same(store.collections, [])
  t.equal(store.trims.length, 8)
})

void t.test('an idle store collects once after a burst, and then trims', async t => {
  const store = new Process()
  store.run(10, 5)
  store.utilization = 0
  store.run(600)
  t.same(store.collections, [40_000])
  t.ok(store.trims.includes(40_000 + store.pauseMs + releaseCheckMs))
})

void t.test('what was live in a collection near the limit is collected when the store is idle', async t => {
  const store = new Process()
  store.live = 800
  store.run(10)
  Object.assign(store, { live: 30, garbage: 770, utilization: 0 })
  store.run(40)
  t.same([store.collections.length, store.garbage], [2, 0])
})

void t.test('near the limit a store collects at once, for at most a twentieth of its time', async t => {
  const store = new Process()
  Object.assign(store, { native: 800, pauseMs: 200 })
  store.run(100, 20)
  t.equal(store.collections[0], releaseCheckMs)
  t.ok(store.collections.length >= 20 && store.collections.length * store.pauseMs <= 5_000)
})

void t.test('a store whose caches fill its limit does not collect in vain', async t => {
  const store = new Process()
  store.native = 900
  store.run(100)
  t.same([store.collections.length, store.trims.length <= 110], [0, true])
})
