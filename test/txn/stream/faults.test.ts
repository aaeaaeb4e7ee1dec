/** Consumers follow a cluster through splits, merges, leader changes and restarts, and must end with exactly its history. */
import assert from 'node:assert/strict'
import t from 'tap'
import { compareBytes, fromUtf8, textKey } from '../../../src/common/encoding/bytes.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import type { Ts } from '../../../src/common/ids.js'
import { tsNext } from '../../../src/common/keys/ts-codec.js'
import { KarstError } from '../../../src/client/errors.js'
import { Cf } from '../../../src/engine/api.js'
import { changeOf } from '../../../src/mvcc/changes.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import type { RequestContext } from '../../../src/wire/messages.js'
import { drawKnobs } from '../../knobs.js'
import { rounds } from '../../long.js'
import { engineKey, play, type Cluster } from '../../pd/cluster-kit.js'
import { key, put } from '../stores.js'
import { Consumer, nameOf, type Received } from './consumer.js'

const whole: KeyRange = { start: engineKey('a', 'x'), end: engineKey('z', 'x') }

async function leaderOf(c: Cluster, at: Uint8Array): Promise<{ store: string; context: RequestContext }> {
  for (; ; await c.sleep(20)) {
    for (const [store, api] of c.stores) {
      const region = api.regionAt(at)
      if (region === undefined || !api.leads(region.regionId)) continue
      const { peerId } = api.peers(region.regionId)[0]!
      return { store, context: { regionId: region.regionId, epoch: region.epoch, peerId, timeoutMs: 5_000 } }
    }
  }
}

/** Follows a range as TiCDC does: it keeps what is resolved, and subscribes again from there after an error. */
class Follower {
  /** The start timestamp, value and old value of each resolved version. */
  readonly versions = new Map<string, string>()
  readonly consumers: Consumer[] = []
  readonly #positions = new Set<{ resolvedTs: Ts }>()

  constructor(
    readonly c: Cluster,
    readonly isSlow: boolean,
  ) {}

  hasReached(ts: Ts): boolean {
    return [...this.#positions].every(({ resolvedTs }) => resolvedTs >= ts)
  }

  async follow({ start, end }: KeyRange, from: Ts): Promise<void> {
    const { c } = this
    const position = { resolvedTs: from }
    this.#positions.add(position)
    for (; ; await c.sleep(10)) {
      const { store } = await leaderOf(c, start)
      const api = c.stores.get(store)
      const region = api?.regionAt(start)
      if (region === undefined) continue
      if (region.endKey.length > 0 && compareBytes(region.endKey, end) < 0) {
        void this.follow({ start: region.endKey, end }, position.resolvedTs)
        end = region.endKey
      }
      const stream = c.txns.get(store)!.changes
      stream.configure({ memoryBytes: 4_000 })
      const consumer = new Consumer(stream)
      this.consumers.push(consumer)
      const received = consumer.subscribe(region, position.resolvedTs, { start, end })
      for (; received.error === undefined && c.stores.get(store) === api; await c.sleep(c.random.below(200))) {
        if (this.isSlow && c.random.below(3) > 0) consumer.pause()
        else consumer.resume()
        this.#keep(received)
        position.resolvedTs = received.resolvedTs
      }
    }
  }

  #keep({ changes, resolvedTs }: Received): void {
    for (const change of changes.splice(0)) {
      const { engineKey, startTs, commitTs, value, oldValue } = change
      const text = `${startTs} ${fromUtf8(value)} ${oldValue && fromUtf8(oldValue)}`
      if (commitTs > resolvedTs) changes.push(change)
      else this.versions.set(textKey(versionKey(engineKey, commitTs)), text)
    }
  }
}

/** All versions up to a timestamp, from the engine of a store that has every region. */
function historyOf(c: Cluster, upTo: Ts): Promise<Map<string, string>> {
  const api = c.stores.get('store-1')!
  const { regionId, epoch } = api.regionAt(whole.start)!
  const { peerId, applied } = api.peers(regionId)[0]!
  return new Promise(resolve => {
    api.readReplica({ regionId, epoch, peerId, timeoutMs: 0 }, { ...whole, single: true }, applied as never, viewed => {
      if (!viewed.ok) throw new Error(viewed.error.kind)
      const { reader } = viewed.value
      const history = new Map<string, string>()
      const newest = new Map<string, string | undefined>()
      for (const row of reader.scan({ cf: Cf.Write, ...whole, rowsMax: 1e6, bytesMax: 1e9 }).rows.toReversed()) {
        const change = changeOf(row.key, row.value)
        if (change === undefined || change.commitTs > upTo) continue
        const { engineKey, startTs, isDelete } = change
        const value = fromUtf8(change.value ?? reader.get(Cf.Default, versionKey(engineKey, startTs))!)
        history.set(textKey(row.key), `${startTs} ${value} ${newest.get(textKey(engineKey))}`)
        newest.set(textKey(engineKey), isDelete ? undefined : value)
      }
      resolve(history)
    })
  })
}

const anyName = (c: Cluster): string => `${'bcdefg'[c.random.below(6)]}${c.random.below(4)}`

async function disturb(c: Cluster): Promise<void> {
  const at = engineKey(anyName(c), 'x')
  const { store, context } = await leaderOf(c, at)
  const other = `store-${1 + c.random.below(3)}`
  const fault = c.random.below(7)
  if (fault < 2) c.stores.get(store)!.splitRegion(context, [at], () => {})
  else if (fault < 4) c.stores.get(store)!.transferLeader(context, c.storeIds.get(other)!, () => {})
  else if (fault < 6) {
    const { endKey } = c.stores.get(store)!.regionAt(at)!
    const target = endKey.length === 0 ? undefined : c.stores.get(store)!.regionAt(endKey)?.regionId
    const { regionId, epoch } = context
    if (target !== undefined) await c.pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target }).catch(() => {})
  } else {
    c.kill(store)
    await c.sleep(c.random.below(2_000))
    await c.startStore(store)
  }
}

for (let seed = 1; seed <= rounds(1, 30); seed++) {
  await t.test(`a fast and a slow consumer get the whole history, seed ${seed}`, t =>
    play(t, { members: 1, stores: 3, seed, knobs: drawKnobs(t) }, async c => {
      const from = await c.pd.tso(1)
      const followers = [new Follower(c, false), new Follower(c, true)]
      for (const follower of followers) void follower.follow(whole, from)
      const untilMs = c.now + 10_000
      const write = async (): Promise<void> => {
        const client = c.client()
        for (let count = 0; c.now < untilMs; await c.sleep(c.random.below(80))) {
          const change = client.transact(txn => {
            for (let left = 1 + c.random.below(3); left > 0; left--) {
              if (c.random.below(5) === 0) txn.delete(anyName(c))
              else txn.put(anyName(c), `${count++}`.padEnd(c.random.below(6) === 0 ? 1_500 : 0))
            }
          })
          await change.catch((error: unknown) => t.type(error, KarstError))
        }
      }
      const writers = Promise.all([write(), write(), write()])
      for (; c.now < untilMs; await c.sleep(c.random.below(800))) await disturb(c)
      await writers
      const end = await c.pd.tso(1)
      await c.until('the consumers reach the end', () => followers.every(one => one.hasReached(end)), 30_000)
      await c.sleep(3_000)
      const history = await historyOf(c, end)
      t.ok(history.size > 100, `${history.size} versions`)
      for (const { versions, consumers } of followers) {
        assert.deepEqual(versions, history)
        for (const consumer of consumers) consumer.check()
      }
    }),
  )
}

await t.test('the primary key may be in a region of which the store has no replica', t =>
  play(t, { members: 1, stores: 4 }, async c => {
    const near = engineKey('a', 'x')
    const far = engineKey('p', 'x')
    const first = await leaderOf(c, near)
    await new Promise(resolve => c.stores.get(first.store)!.splitRegion(first.context, [engineKey('m', 'x')], resolve))
    await c.until('the regions are apart', async () => {
      const one = await leaderOf(c, near)
      const other = await leaderOf(c, far)
      if (c.stores.get(one.store)!.regionAt(far) === undefined) return true
      const { regionId, epoch } = other.context
      const { peers } = c.stores.get(other.store)!.regionAt(far)!
      const isLeader = one.store === other.store
      const peer = peers.find(({ storeId }) => (storeId === c.storeIds.get(one.store)) !== isLeader)
      const kind = isLeader ? 'transferLeader' : 'removePeer'
      if (peer !== undefined) await c.pd.addOperator({ kind, regionId, epoch, peer }).catch(() => {})
      return false
    })
    const call = async (name: 'KvPrewrite' | 'KvCommit', at: string, request: object): Promise<void> => {
      const { store, context } = await leaderOf(c, engineKey(at, 'x'))
      const { address } = (await c.pd.getStores()).find(({ storeId }) => storeId === c.storeIds.get(store))!
      const response = await c.channel(address).call(name, { ...request, context } as never, { timeoutMs: 5_000 })
      t.match(response, { result: { value: { errors: { length: 0 } } } })
    }
    const { store } = await leaderOf(c, near)
    const consumer = new Consumer(c.txns.get(store)!.changes)
    const received = consumer.subscribe(c.stores.get(store)!.regionAt(near)!, await c.pd.tso(1))
    const startTs = await c.pd.tso(1)
    const common = {
      primary: key('p'),
      startTs,
      lockTtl: 600_000n,
      minCommitTs: tsNext(startTs),
      assertionLevel: 'Off',
    }
    const zeros = { forUpdateTs: 0n, generation: 0n, txnSize: 1n, maxCommitTs: 0n, txnSource: 0n }
    for (const name of ['p', 'a']) await call('KvPrewrite', name, { ...common, ...zeros, mutations: [put(name, '1')] })
    const later = await c.pd.tso(1)
    await c.until('the live transaction is pushed', () => received.resolvedTs > later, 2_000)
    await call('KvCommit', 'p', { keys: [key('p')], startTs, commitTs: await c.pd.tso(1) })
    await c.until('the store commits the secondary key', () => received.changes.length > 0, 2_000)
    t.same(received.changes.map(nameOf), ['a'])
    t.equal(c.stores.get(store)!.regionAt(far), undefined)
    consumer.check()
  }),
)
