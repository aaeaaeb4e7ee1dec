// While a store competes for cores, the writes of all its regions wait for each other and share their log syncs.
import t from 'tap'
import type { StoreConfig } from '../../../src/store/api.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { GroupCommit, groupLimits } from '../../../src/store/context/group-commit.js'
import { names, Stores } from '../situation-kit.js'

class Loaded extends Stores {
  #isEnding = false

  /** @param hasOthers  store 2 leads a region that is written every 60 ms */
  constructor(competes = true, config: Partial<StoreConfig> = {}, hasOthers = true) {
    super(3, config)
    this.lead(this.splitOff('b'), 2)
    for (const id of [this.splitOff('k010'), this.splitOff('k020'), 1]) this.lead(id, 1)
    this.on(1).env.competesForCores = competes
    const writeElsewhere = (): void => {
      if (!this.#isEnding) this.put(this.on(2), 'a', 'other')
      this.world.at(this.world.nowMs + 60, writeElsewhere)
    }
    if (hasOthers) writeElsewhere()
    this.world.runFor(200)
  }

  override mustAgree(...given: Parameters<Stores['mustAgree']>): void {
    this.#isEnding = true
    this.world.runFor(200)
    super.mustAgree(...given)
  }

  get groups(): number {
    return this.figure('store_write_groups_total')
  }

  /** Each client writes its own key in a loop, with a pause of up to 10 ms. All writes have ended when it returns. */
  load(clients: number, ms: number, value = ''): { readonly syncsPerWrite: number; readonly lost: string[] } {
    const { world } = this
    const syncs = (): number => this.on(1).store!.metrics()['raft_log_syncs_total']!
    const syncsBefore = syncs()
    const endMs = world.nowMs + ms
    const writers = names('k', clients).map(key => ({
      key,
      count: 0,
      atMs: world.nowMs,
      put: undefined as ReturnType<Stores['put']> | undefined,
    }))
    for (; world.nowMs < endMs || writers.some(({ put }) => put !== undefined); world.runFor(0.25)) {
      for (const one of writers) {
        if (one.put === undefined && world.nowMs >= one.atMs && world.nowMs < endMs)
          one.put = this.put(this.on(1), one.key, value + ++one.count)
        if (world.nowMs > endMs + 1_000 || one.put?.result?.ok === false)
          throw new Error(`the write of ${one.key} has failed or hangs`)
        if (one.put?.result !== undefined)
          Object.assign(one, { put: undefined, atMs: world.nowMs + 10 * world.random() })
      }
    }
    const syncsPerWrite = (syncs() - syncsBefore) / writers.reduce((sum, { count }) => sum + count, 0)
    return {
      syncsPerWrite,
      lost: writers.filter(({ key, count }) => this.mustGet(key) !== value + count).map(({ key }) => key),
    }
  }

  /** Leaves one write waiting for the clients of a burst, which do not return. */
  waiting(): ReturnType<Stores['put']> {
    const burst = names('k', 30).map(key => this.put(this.on(1), key, 'v'))
    this.must('the burst', () => burst.every(({ result }) => result?.ok === true))
    const put = this.put(this.on(1), 'z', 'waits')
    const { lastIndex } = this.infoOn(1, 1)!
    this.world.runFor(0.5)
    if (this.infoOn(1, 1)!.lastIndex !== lastIndex) throw new Error('the write did not wait')
    return put
  }
}

t.test('the writes of several regions share syncs, and all are stored', async t => {
  const alone = new Loaded(false)
  const grouped = new Loaded()
  const before = alone.load(30, 500)
  const after = grouped.load(30, 500)
  t.equal(alone.groups, 0)
  t.ok(
    after.syncsPerWrite < before.syncsPerWrite / 3,
    `${after.syncsPerWrite} syncs a write, and ${before.syncsPerWrite} without groups`,
  )
  t.same(after.lost, [])
  grouped.mustAgree(t)
})

t.test(
  'no write waits if few are in flight, if it is large, if the setting is 0, or if no other leader has writes',
  async t => {
    const few = new Loaded()
    const large = new Loaded()
    const off = new Loaded(true, { groupCommitMs: 0 })
    const only = new Loaded(true, {}, false)
    few.load(defaultStoreConfig.groupCommitMargin + 1, 300)
    large.load(12, 30, 'v'.repeat(groupLimits.bytesMax))
    off.load(30, 300)
    only.load(30, 300)
    t.same([few.groups, large.groups, off.groups, only.groups], [0, 0, 0, 0])
  },
)

/** One client writes 200 times, and each time waits for the group's timer, if any. @returns those waits */
function waitsBeside(othersAt: (write: number) => number, groupCommitMs = defaultStoreConfig.groupCommitMs): number[] {
  let nowMs = 0
  let expire = (): void => {}
  const waits: number[] = []
  const peer = { queue: [1], awaitsGroup: false }
  const ledger = { count: 0 }
  const group = new GroupCommit({
    clock: { monotonicMs: () => nowMs, competesForCores: () => true },
    config: { ...defaultStoreConfig, groupCommitMs },
    ledger,
    resume: () => {},
    later: (delayMs, run) => {
      waits.push(delayMs)
      expire = () => {
        nowMs += delayMs
        run()
      }
      return { cancel: () => {} }
    },
  })
  for (let write = 0; write < 200; write++) {
    ledger.count = 1 + othersAt(write)
    group.followedAtMs = nowMs
    group.onTurnEnd()
    group.add(peer, 10)
    if (peer.awaitsGroup) expire()
  }
  return waits
}

t.test('the wait for groups that never fill grows from 1 ms to the setting, and no further', async t => {
  const waits = waitsBeside(write => 100 * write)
  t.same([waits[0], Math.max(...waits)], [1, 5])
})

t.test('writes that are stuck in another region are not waited for once they count as slow', async t => {
  for (const settingMs of [1, defaultStoreConfig.groupCommitMs, 40]) {
    const waits = waitsBeside(() => 100, settingMs)
    t.same(
      waits.filter(ms => ms >= Math.min(groupLimits.slowMs, settingMs)),
      [waits.at(-1)],
      `with a setting of ${settingMs} ms`,
    )
  }
})

t.test('an idle store does not check its cores, so the verdict on one burst holds for the next', async t => {
  let nowMs = 0
  let checks = 0
  const clock = { monotonicMs: () => nowMs, competesForCores: () => ++checks > 0 }
  const group = new GroupCommit({
    clock,
    config: defaultStoreConfig,
    ledger: { count: 30 },
    resume: () => {},
    later: () => ({ cancel: () => {} }),
  })
  group.add({ queue: [1], awaitsGroup: false }, 10)
  group.followedAtMs = nowMs
  for (; nowMs < 5_000; nowMs += groupLimits.othersMs) group.onTurnEnd()
  t.equal(checks, 1)
})

t.test('when the clients leave, only one more write waits', async t => {
  const stores = new Loaded()
  stores.waiting()
  stores.load(1, 300)
  t.equal(stores.groups, 1)
})

for (const [event, run] of Object.entries({
  'a leader transfer': (stores: Loaded) => {
    stores.lead(1, 2)
  },
  'a split': (stores: Loaded) => {
    stores.splitOff('y')
  },
  'a lost quorum': (stores: Loaded) => {
    for (const other of [2, 3]) stores.sever(1, other)
    stores.world.runFor(5_000)
    stores.cut.clear()
  },
})) {
  t.test(`a waiting write gets a true response after ${event}`, async t => {
    const stores = new Loaded()
    const put = stores.waiting()
    run(stores)
    stores.must('a response', () => put.result !== undefined)
    const { result } = put
    const stored = stores.mustGet('z')
    t.ok(
      result!.ok ? stored === 'waits' : stored === undefined || result!.error.kind === 'Undetermined',
      `${JSON.stringify(result)}, ${stored}`,
    )
    stores.mustAgree(t)
    t.equal(stores.figure('store_writes_pending'), 0)
  })
}

t.test('a store that stops responds to a waiting write', async t => {
  const stores = new Loaded()
  const put = stores.waiting()
  let isStopped = false
  stores.on(1).store!.stop(0, () => {
    isStopped = true
  })
  stores.must('the stop', () => isStopped)
  t.not(put.result, undefined)
})
