// A get from the gateway waits for an async commit in progress, instead of sending the client to resolve its lock.
import t from 'tap'
import { fromUtf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import { tsMax } from '../../../src/common/keys/ts-codec.js'
import { readWaitMsMax, waitingReadsMax } from '../../../src/txn/read/read-waits.js'
import { isLeaseEnvelope } from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope, Requests } from '../../../src/wire/messages.js'
import { key, put, TxnStores, type Asked } from '../stores.js'

class Readers extends TxnStores {
  constructor() {
    super()
    this.protocol = 'kvproto'
    this.cluster.world.runFor(100)
  }

  /** @returns what a commit or rollback of the key needs */
  lock(
    name: string,
    more: Partial<Requests['KvPrewrite']> = { secondaries: [] },
  ): { keys: Uint8Array[]; startTs: Ts; commitTs: Ts } {
    const startTs = this.now()
    return {
      keys: [key(name)],
      startTs,
      commitTs: this.must('KvPrewrite', this.prewriteOf(startTs, [put(name, name)], more)).minCommitTs,
    }
  }

  get(names: readonly string[], timeoutMs?: number, ts = this.now()): Asked<'KvGet'> {
    const at = {
      ts,
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      isIssued: true,
      needCommitTs: false,
    } as const
    return this.ask('KvGet', { at, keys: names.map(key) }, undefined, timeoutMs)
  }

  /** @returns its values or errors within `ms` */
  after(ms: number, asked: Asked<'KvGet'>): string {
    this.cluster.world.runFor(ms)
    if (asked.result?.ok !== true) return asked.result?.error.kind ?? 'waiting'
    const { errors, rows } = asked.result.value
    return [...rows.unpack().map(({ value }) => fromUtf8(value)), ...errors.map(({ kind }) => kind)].join()
  }
}

t.test('a get returns the values when the last of its locks is committed', async t => {
  const stores = new Readers()
  const a = stores.lock('a')
  const b = stores.lock('b')
  const asked = stores.get(['a', 'b'])
  stores.must('KvCommit', a)
  t.equal(stores.after(20, asked), 'waiting')
  stores.must('KvCommit', b)
  t.equal(stores.after(1, asked), 'a,b')
})

t.test('a get of the latest version does not wait for a lock that was released during its confirmation', async t => {
  const stores = new Readers()
  stores.cluster.link()
  stores.cluster.world.runFor(2_000)
  const lock = stores.lock('a')
  stores.cluster.world.runFor(5)
  const held: RaftEnvelope[] = []
  stores.cluster.keeps = envelope => isLeaseEnvelope(envelope) && held.push(envelope) > 0
  const asked = stores.get(['a'], undefined, tsMax)
  stores.must('KvCommit', lock)
  t.equal(stores.after(5, asked), 'waiting')
  stores.cluster.keeps = undefined
  for (const envelope of held) stores.cluster.machines[envelope.to.storeId - 1]!.store!.onRaft(envelope)
  t.equal(stores.after(5, asked), 'a')
})

t.test('after a rollback it finds nothing', async t => {
  const stores = new Readers()
  const lock = stores.lock('a')
  const asked = stores.get(['a'])
  stores.must('KvBatchRollback', lock)
  t.equal(stores.after(1, asked), '')
})

t.test('a lock that stays is returned when it is too old, and from then on at once', async t => {
  const stores = new Readers()
  stores.lock('a')
  const asked = stores.get(['a'])
  t.same(
    [stores.after(readWaitMsMax - 30, asked), stores.after(35, asked), stores.after(1, stores.get(['a']))],
    ['waiting', 'Locked', 'Locked'],
  )
})

t.test('it waits for half of its timeout at most', async t => {
  const stores = new Readers()
  stores.lock('a')
  const asked = stores.get(['a'], 40)
  t.same([stores.after(15, asked), stores.after(10, asked)], ['waiting', 'Locked'])
})

t.test('it does not wait for a lock that the client can push, nor for other clients', async t => {
  const stores = new Readers()
  stores.lock('a')
  stores.lock('b', {})
  t.equal(stores.after(1, stores.get(['a', 'b'])), 'Locked,Locked')
  stores.protocol = undefined
  t.equal(stores.after(1, stores.get(['a'])), 'Locked')
})

t.test('a store that no longer leads refuses the waiting read', async t => {
  const stores = new Readers()
  stores.lock('a')
  const asked = stores.get(['a'])
  stores.transfer()
  t.equal(stores.after(readWaitMsMax, asked), 'NotLeader')
})

t.test('the number of waiting reads is limited', async t => {
  const stores = new Readers()
  const lock = stores.lock('a')
  const waiting = Array.from({ length: waitingReadsMax }, () => stores.get(['a']))
  t.equal(stores.after(1, stores.get(['a'])), 'Locked')
  stores.must('KvCommit', lock)
  t.same(new Set(waiting.map(asked => stores.after(0, asked))), new Set(['a']))
  stores.lock('b')
  t.equal(stores.after(1, stores.get(['b'])), 'waiting')
})
