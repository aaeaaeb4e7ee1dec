// In a busy region, commits that no client waits for run as one command and share the Raft entry of a later prewrite.
import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsMax, tsNext, tsPrevious, tsZero } from '../../src/common/keys/ts-codec.js'
import { commitDelays } from '../../src/txn/commit/delayed-commits.js'
import type { Requests } from '../../src/wire/messages.js'
import { key, put, TxnStores, type Asked } from './stores.js'

type Commit = Omit<Requests['KvCommit'], 'context'>
/** Enough for a Raft round, and less than any delay. */
const roundMs = 10

class Busy extends TxnStores {
  #others = 0

  constructor() {
    super()
    this.run(100)
    this.other()
    this.other()
  }

  run(ms: number): void {
    this.cluster.world.runFor(ms)
  }
  get lastIndex(): number {
    return this.cluster.leader()!.store!.peers(0)[0]!.lastIndex
  }
  get delayed(): number {
    return this.txnsOf(this.cluster.leader()!).metrics()['txn_delayed_commits_total']!
  }

  /** The prewrite of an unrelated transaction. */
  other(): void {
    this.must('KvPrewrite', this.prewriteOf(this.now(), [put(`other${this.#others++}`, '')]))
  }

  /** Prewrites keys of a transaction whose primary is in another region. @returns their commit */
  secondary(names: string | readonly string[], more: Partial<Requests['KvPrewrite']> = {}): Commit {
    const startTs = this.now()
    const mutations = [names].flat().map(name => put(name, name))
    this.must('KvPrewrite', this.prewriteOf(startTs, mutations, { primary: key('primary'), ...more }))
    return { keys: mutations.map(one => one.key), startTs, commitTs: this.now() }
  }

  at(): Requests['KvGet']['at'] {
    return {
      ts: this.now(),
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      isIssued: true,
      needCommitTs: false,
    }
  }

  get(name: string): Asked<'KvGet'> {
    return this.ask('KvGet', { at: this.at(), keys: [key(name)] })
  }

  scan(start: string, end: string): Asked<'KvScan'> {
    const range = { start: encodeBytes(key(start)), end: encodeBytes(key(end)) }
    return this.ask('KvScan', {
      at: this.at(),
      ...range,
      isReverse: false,
      rowsMax: 10,
      keysOnly: false,
      sampleStep: 0,
    })
  }

  /** The outcomes after `ms`: an error, the values of a read, `ok` or `waiting`. */
  after(
    ms: number,
    ...all: readonly Asked<'KvGet' | 'KvScan' | 'KvCommit' | 'KvPrewrite' | 'KvPessimisticLock'>[]
  ): string {
    this.run(ms)
    return all
      .map(({ result }) => {
        if (result?.ok !== true) return result?.error.kind ?? 'waiting'
        const { value } = result
        return (
          value.errors[0]?.kind ??
          ('rows' in value
            ? value.rows
                .unpack()
                .map(row => fromUtf8(row.value))
                .join('+')
            : 'ok')
        )
      })
      .join()
  }
}

t.test('secondary commits share one entry with a later prewrite, each at its own timestamp', async t => {
  const stores = new Busy()
  const a = stores.secondary('a')
  const b = stores.secondary(['b', 'c'])
  const before = stores.lastIndex
  const asked = [stores.ask('KvCommit', a), stores.ask('KvCommit', b)]
  t.equal(stores.after(commitDelays.minMs, ...asked), 'waiting,waiting')
  stores.other()
  t.same([stores.after(0, ...asked), stores.lastIndex - before], ['ok,ok', 1])
  const read = stores.must('KvGet', { at: { ...stores.at(), needCommitTs: true }, keys: ['a', 'b', 'c'].map(key) })
  t.same(read.commitTs, [a.commitTs, b.commitTs, b.commitTs])
})

t.test('the delay is bounded in time and in keys, and a quiet region has none', async t => {
  const stores = new Busy()
  t.equal(stores.after(commitDelays.maxMs + roundMs, stores.ask('KvCommit', stores.secondary('a'))), 'ok')
  const b = stores.secondary('b')
  const many = stores.secondary(Array.from({ length: commitDelays.keysMax }, (_, at) => `many${at}`))
  t.equal(stores.after(roundMs, stores.ask('KvCommit', b), stores.ask('KvCommit', many)), 'ok,waiting')
  stores.run(1_000)
  t.equal(stores.after(roundMs, stores.ask('KvCommit', stores.secondary('c'))), 'ok')
  t.equal(
    stores.after(roundMs, stores.ask('KvCommit', stores.secondary('d'), undefined, 100)),
    'ok',
    'nor has a request with little time',
  )
})

t.test('a commit that decides its transaction is never delayed', async t => {
  const stores = new Busy()
  t.equal(stores.after(roundMs, stores.ask('KvCommit', stores.secondary(['a', 'primary']))), 'ok', 'two phases')
  const fallenBack = stores.secondary('b', { primary: key('b'), secondaries: [key('elsewhere')] })
  t.equal(
    stores.after(roundMs, stores.ask('KvCommit', fallenBack)),
    'ok',
    'an async commit that fell back in another region',
  )
  t.equal(stores.delayed, 0)
})

t.test(
  'the primary of an async commit is delayed if its commit timestamp dates from before the prewrite ended',
  async t => {
    const stores = new Busy()
    const startTs = stores.now()
    const prewrite = stores.ask(
      'KvPrewrite',
      stores.prewriteOf(startTs, [put('a', 'a')], { secondaries: [key('elsewhere')] }),
    )
    stores.get('unrelated')
    const asked = stores.ask('KvCommit', { keys: [key('a')], startTs, commitTs: stores.answerOf(prewrite).minCommitTs })
    t.same([stores.after(roundMs, asked), stores.after(commitDelays.maxMs, asked)], ['waiting', 'ok'])
  },
)

t.test('so it is if only the minCommitTs of other prewrites shows that, unless one is ahead of PD', async t => {
  const stores = new Busy()
  const prewrite = (name: string, startTs: Ts, minCommitTs: Ts): Asked<'KvPrewrite'> =>
    stores.ask(
      'KvPrewrite',
      stores.prewriteOf(startTs, [put(name, name)], { secondaries: [key('elsewhere')], minCommitTs }),
    )
  const a = stores.now()
  const b = stores.now()
  const c = stores.now()
  const d = stores.now()
  const [first] = [prewrite('a', a, tsNext(stores.now())), prewrite('b', b, tsNext(stores.now()))]
  const asked = stores.ask('KvCommit', { keys: [key('a')], startTs: a, commitTs: stores.answerOf(first).minCommitTs })
  t.same([stores.after(roundMs, asked), stores.after(commitDelays.maxMs, asked)], ['waiting', 'ok'])

  t.equal(stores.after(roundMs, prewrite('c', c, tsPrevious(tsMax))), 'Abort')
  stores.other()
  stores.answerOf(prewrite('d', d, tsNext(stores.now())))
  const fallenBack = stores.ask('KvCommit', { keys: [key('d')], startTs: d, commitTs: stores.now() })
  t.same([stores.after(roundMs, fallenBack), stores.delayed], ['ok', 1])
})

t.test('a request that needs a delayed key waits for one Raft round, and never sees the lock', async t => {
  const requests: Record<string, readonly [(stores: Busy) => Parameters<Busy['after']>[1], string]> = {
    get: [stores => stores.get('a'), 'a'],
    scan: [stores => stores.scan('a', 'b'), 'a'],
    prewrite: [stores => stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('a', 'new')])), 'ok'],
    lock: [stores => stores.ask('KvPessimisticLock', stores.lockOf(stores.now(), 'a')), 'ok'],
  }
  for (const [name, [request, expected]] of Object.entries(requests)) {
    const stores = new Busy()
    const commit = stores.ask('KvCommit', stores.secondary('a'))
    t.equal(stores.after(1, commit, stores.get('b'), stores.scan('b', 'c')), 'waiting,,', 'other keys are read at once')
    t.equal(stores.after(roundMs, commit, request(stores)), `ok,${expected}`, name)
  }
})

t.test('so do the coprocessor and a follower read', async t => {
  const stores = new Busy()
  const commit = stores.ask('KvCommit', stores.secondary('a'))
  const index = stores.answerOf(
    stores.ask('KvReadIndex', { reads: [{ at: stores.at(), keys: [encodeBytes(key('a'))], isRange: false }] }),
    roundMs,
  )
  t.same([stores.after(0, commit), index.index, stores.delayed], ['ok', stores.lastIndex, 1])

  stores.run(commitDelays.suspendedMs)
  stores.other()
  const second = stores.ask('KvCommit', stores.secondary('b'))
  const seen: unknown[] = []
  const read = {
    context: stores.cluster.context(stores.cluster.region()),
    at: stores.at(),
    ranges: [{ start: key(''), end: emptyBytes }],
  }
  stores.txnsOf(stores.cluster.leader()!).openRanges(read, {
    refused: t.error,
    blocked: t.error,
    seen: () => {
      seen.push(second.result?.ok)
    },
  })
  stores.run(roundMs)
  t.same([seen, stores.delayed], [[true], 2])
  t.equal(
    stores.after(roundMs, stores.ask('KvCommit', stores.secondary('c'))),
    'ok',
    'a region that is being scanned delays nothing',
  )
})

t.test('a read does not wait long for a commit that cannot be replicated', async t => {
  const stores = new Busy()
  const commit = stores.ask('KvCommit', stores.secondary('a'))
  stores.stallLogs(true)
  t.equal(stores.after(commitDelays.readWaitMsMax + 1, commit, stores.get('a')), 'waiting,Locked')
})

t.test('a commit is not delayed while a request waits for its lock', async t => {
  const stores = new Busy()
  const a = stores.secondary('a')
  const lock = stores.ask('KvPessimisticLock', stores.lockOf(stores.now(), 'a', 5_000, { allowLockWithConflict: true }))
  t.equal(stores.after(roundMs, stores.ask('KvCommit', a), lock), 'ok,ok')
  stores.protocol = 'kvproto'
  const b = stores.secondary('b', { secondaries: [] })
  const read = stores.get('b')
  t.equal(stores.after(roundMs, stores.ask('KvCommit', b), read), 'ok,b')
  t.equal(stores.delayed, 0)
})

t.test('hot keys and watches end the delays of their region', async t => {
  const hot = new Busy()
  for (let round = 0; round < 4; round++) {
    const commit = hot.ask('KvCommit', hot.secondary('a'))
    hot.get('a')
    t.equal(hot.after(roundMs, commit), 'ok')
  }
  t.equal(hot.delayed, 2)

  const stores = new Busy()
  const after = stores.now()
  const commit = stores.ask('KvCommit', stores.secondary('a'))
  stores.ask('KvWatch', {
    start: encodeBytes(key('z')),
    end: emptyBytes,
    after,
    afterKey: emptyBytes,
    wanted: tsZero,
    waitMs: 1_000,
  })
  t.equal(stores.after(roundMs, commit), 'ok')
  t.equal(stores.after(roundMs, stores.ask('KvCommit', stores.secondary('b'))), 'ok')
})

t.test('a commit that fails does not affect the others of its group', async t => {
  const stores = new Busy()
  const [a, rolledBack, early, d] = ['a', 'b', 'c', 'd'].map(name => stores.secondary(name)) as [
    Commit,
    Commit,
    Commit,
    Commit,
  ]
  stores.must('KvBatchRollback', rolledBack)
  const context = stores.cluster.context(stores.cluster.region())
  const stale = {
    ...d,
    context: { ...context, timeoutMs: 60_000, epoch: { ...context.epoch, version: context.epoch.version + 1 } },
  }
  const asked = [a, rolledBack, { ...early, commitTs: early.startTs }].map(one => stores.ask('KvCommit', one))
  asked.push(stores.send('KvCommit', stale, stores.cluster.leader()!))
  t.equal(stores.after(commitDelays.maxMs + roundMs, ...asked), 'ok,TxnLockNotFound,Abort,EpochNotMatch')
  t.equal(stores.after(1, ...['a', 'b', 'c', 'd'].map(name => stores.get(name))), 'a,,Locked,Locked')
  t.equal(stores.delayed, 4)
})

t.test('delayed commits are written before a leader transfer, and an unknown outcome reaches all of them', async t => {
  const stores = new Busy()
  const commit = stores.ask('KvCommit', stores.secondary('a'))
  stores.transfer()
  t.equal(stores.after(0, commit), 'ok')

  const cut = new Busy()
  const asked = [cut.secondary('a'), cut.secondary('b')].map(one =>
    cut.ask('KvCommit', { ...one, commitTs: tsNext(one.startTs) }),
  )
  cut.stallLogs(true)
  t.equal(cut.after(60_000, ...asked), 'Undetermined,Undetermined')
})
