/** The stores of a node share one snapshot rate, and repairs come first. */
import t from 'tap'
import { BackgroundBudget } from '../../../src/common/flow/background-budget.js'
import { RateBorrower, RateLender } from '../../../src/common/flow/shared-rate.js'
import { SnapshotPace } from '../../../src/store/snapshot/snapshot-pace.js'
import { names, Stores } from '../situation-kit.js'

const mib = 1 << 20
const stepMs = 10

/** A node of 32 stores with a limit of 96 MiB/s. */
class Node {
  nowMs = 0
  isStuck = false
  messages = 0
  readonly exempt = new Set<number>()
  /** What each store sends: whether it can wait, and the most that its link carries in MiB/s. */
  readonly work = new Map<number, { readonly canWait: boolean; readonly linkMib?: number }>()
  readonly #lender = new RateLender<RateBorrower>(
    () => ({ total: 96 * mib, part: 3 * mib }),
    (store, rate) => store.onGrant(rate),
  )
  readonly #paces = Array.from({ length: 32 }, (_, at) => {
    const nodeRate: RateBorrower = new RateBorrower(
      () => this.nowMs,
      demand => {
        this.messages++
        if (!this.isStuck) this.#lender.request(nodeRate, demand, this.nowMs)
      },
      () => this.exempt.has(at),
    )
    const config = { snapshotBytesPerSecond: 3 * mib, snapshotConcurrencyMax: 4 }
    const clock = { monotonicMs: () => this.nowMs }
    return new SnapshotPace({
      clock,
      config,
      budget: new BackgroundBudget(clock, { load: 'idle', isOverloaded: false }),
      nodeRate,
    })
  })

  start(store: number, canWait: boolean, linkMib = Infinity): void {
    this.#paces[store]!.admits({ canWait }, 0)
    this.work.set(store, { canWait, linkMib })
  }

  /** @returns the MiB/s of each store with work, over 10 s that follow 5 s for settling */
  rates(): number[] {
    const sent = new Map<number, number>()
    for (let ms = 0; ms < 15_000; ms += stepMs, this.nowMs += stepMs) {
      if (ms === 5_000) sent.clear()
      for (const [at, pace] of this.#paces.entries()) {
        const transfer = this.work.get(at)
        if (ms % 1_000 === 0) pace.poll(transfer === undefined ? [] : [transfer])
        if (transfer === undefined) continue
        for (let left = (transfer.linkMib! * 64 * stepMs) / 1_000; left >= 1 && pace.waitMs(transfer) === 0; left--) {
          pace.take(transfer, mib / 64)
          sent.set(at, (sent.get(at) ?? 0) + 1 / 64)
        }
      }
    }
    return [...this.work.keys()].map(at => Math.round(sent.get(at)! / 10))
  }
}

t.test('a store uses what the others leave, and gives it back', async t => {
  const node = new Node()
  node.start(0, false)
  t.same(node.rates(), [96])
  node.start(1, false)
  node.start(2, false)
  t.same(node.rates(), [32, 32, 32])
  node.work.delete(0)
  t.same(node.rates(), [48, 48])
  for (let store = 0; store < 32; store++) node.start(store, false)
  t.same(node.rates(), Array<number>(32).fill(3))
  node.work.clear()
  node.rates()
  node.messages = 0
  node.rates()
  t.equal(node.messages, 0, 'idle stores send nothing')
})

t.test('repairs go before moves, which get a minimum and whatever the repairs cannot use', async t => {
  const node = new Node()
  node.start(0, true)
  node.start(1, true)
  node.start(2, false)
  t.same(node.rates(), [1, 1, 94])
  node.start(2, false, 25)
  t.same(node.rates(), [29, 29, 25])
})

t.test('a store keeps to its own limit if that was set online, or if its node does not respond', async t => {
  const node = new Node()
  node.exempt.add(0)
  node.start(0, false)
  node.start(1, false)
  const [own, other] = node.rates()
  t.ok(own === 3 && other! > 85 && other! <= 93, `${own} and ${other} MiB/s`)
  node.isStuck = true
  t.same(node.rates(), [3, 3])
})

t.test('a repair gets the next free slot of a store, before the moves that have waited longer', t => {
  const stores = new Stores(4, { snapshotChunkBytes: 1_000, snapshotBytesPerSecond: 5_000, snapshotConcurrencyMax: 1 })
  const keys = names('k', 50)
  for (const key of keys) stores.mustPut(key, key.repeat(300))
  const moved = [10, 20, 30, 40].map(at => stores.splitOff(keys[at]!))
  for (const id of moved) stores.lead(id, 1)
  stores.remove(1, 3)
  const arrived = (): number[] => [1, ...moved].filter(id => (stores.infoOn(4, id)?.applied ?? 0) > 0)
  for (const id of [...moved, 1]) stores.addLearner(id, 4)
  stores.must('two snapshots', () => arrived().length === 2)
  t.same(arrived(), [1, moved[0]])
  stores.must('the moves', () => arrived().length === 5)
  t.end()
})
