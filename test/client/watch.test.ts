/** A watch as programs use it, against a simulated cluster. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Change, Watch } from '../../src/index.js'
import { SimCluster } from './sim-cluster.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

const cluster = await SimCluster.start()
const { test, pause } = cluster
const { client, pd, channel } = cluster.connection()
const textOf = ({ key, value }: Change): string =>
  `${fromUtf8(key)}${value === undefined ? ' gone' : `=${fromUtf8(value)}`}`

async function take(watch: Watch, count: number): Promise<Change[]> {
  const found: Change[] = []
  for await (const change of watch) if (found.push(change) >= count) break
  return found
}

const put = async (...pairs: readonly (readonly [string, string])[]): Promise<void> => {
  await client.transact(txn => {
    for (const [key, value] of pairs) txn.put(key, value)
  })
}

t.test('one prefix is watched live, and then with its state', async t => {
  await cluster.step(t, 'changes come as they are committed, whole transactions at a time', async t => {
    const watch = client.watch({ prefix: 'user/' })
    const found = take(watch, 5)
    await pause(50)
    await put(['user/1', 'ann'], ['user/2', 'bob'], ['other', 'x'])
    await put(['user/1', 'eve'], ['user/3', 'v'.repeat(1_000)])
    await client.transact(txn => {
      txn.delete('user/2')
    })
    const changes = await found
    t.same(changes.map(textOf), [
      'user/1=ann',
      'user/2=bob',
      'user/1=eve',
      `user/3=${'v'.repeat(1_000)}`,
      'user/2 gone',
    ])
    t.equal(changes[0]!.commitTs, changes[1]!.commitTs)
    t.ok(changes[1]!.commitTs < changes[2]!.commitTs)
    t.same(
      (await take(client.watch({ prefix: 'user/', from: changes[0]! }), 4)).map(textOf),
      changes.slice(1).map(textOf),
      'from behind a change',
    )
    t.same(
      (await take(client.watch({ prefix: 'user/', from: changes[0]!.commitTs }), 3)).map(textOf),
      changes.slice(2).map(textOf),
      'and behind a commit',
    )
    t.same((await take(client.watch({ key: 'user/1', from: 1n }), 2)).map(textOf), ['user/1=ann', 'user/1=eve'])
  })

  await cluster.step(t, 'first what is there, then what changes', async t => {
    const found = take(client.watch({ prefix: 'user/', withState: true }), 3)
    await pause(100)
    await put(['user/9', 'new'])
    t.same(
      (await found).map(textOf).map(text => text.slice(0, 10)),
      ['user/1=eve', 'user/3=vvv', 'user/9=new'],
    )
  })
})

test('a commit reaches a watcher within milliseconds', async t => {
  const times: number[] = []
  const arrived = new Map<string, () => void>()
  const watching = (async () => {
    for await (const change of client.watch({ prefix: 'quick/' })) {
      arrived.get(fromUtf8(change.value!))?.()
      if (fromUtf8(change.value!) === 'last') return
    }
  })()
  await pause(200)
  for (let count = 0; count < 50; count++) {
    const value = count === 49 ? 'last' : `${count}`
    const seen = new Promise<void>(resolve => {
      arrived.set(value, resolve)
    })
    await put([`quick/${count % 7}`, value])
    const startMs = cluster.nowMs
    await seen
    times.push(cluster.nowMs - startMs)
  }
  await watching
  times.sort((left, right) => left - right)
  t.ok(times[25]! < 200, `median ${times[25]!.toFixed(1)} ms, slowest ${times[49]!.toFixed(1)} ms`)
})

test('through splits and changes of leader: every version once, in order', async t => {
  const state = { isOver: false, moves: 0, splits: 0 }
  const found: Change[] = []
  const watch = client.watch({ prefix: 'w/' })
  const watching = (async () => {
    for await (const change of watch) {
      found.push(change)
      if (fromUtf8(change.key) === 'w/end') return
    }
  })()
  await pause(200)
  const chaos = (async () => {
    while (!state.isOver) {
      const regions = await pd.scanRegions(
        encodeBytes(Buffer.from('x\0\0\0w/')),
        encodeBytes(Buffer.from('x\0\0\0w0')),
        100,
      )
      const { region, leader } = regions[state.moves % regions.length]!
      const address = cluster.stores.find(({ storeId }) => storeId === leader?.storeId)?.address
      if (leader !== undefined && address !== undefined) {
        const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 1_000 }
        const to = region.peers.find(peer => peer.storeId !== leader.storeId)!
        if (state.moves % 4 === 3 && state.splits < 5) {
          const keys = [encodeBytes(Buffer.from(`x\0\0\0w/${state.splits++}5`))]
          await channel(address).call('SplitRegion', { context, keys }, { timeoutMs: 1_000 })
        } else await channel(address).call('TransferLeader', { context, toStoreId: to.storeId }, { timeoutMs: 1_000 })
      }
      state.moves++
      await pause(80)
    }
  })()
  const written: { readonly text: string; readonly commitTs: bigint }[] = []
  const writer = async (name: number): Promise<void> => {
    for (let count = 0; count < 60 || state.moves <= 10; count++) {
      const txn = client.begin({ asyncCommit: count % 3 > 0, onePc: count % 3 === 1 })
      const keys = [`w/${(name * 7 + count) % 60}`, `w/${(name * 13 + count * 3) % 60}`]
      const texts = [...new Set(keys)].map(key => `${key}=${name}.${count}`)
      for (const text of texts) txn.put(text.split('=')[0]!, text.split('=')[1]!)
      const commitTs = await txn.commit().catch(() => undefined)
      if (commitTs !== undefined) written.push(...texts.map(text => ({ text, commitTs })))
    }
  }
  await Promise.all([1, 2, 3, 4].map(writer))
  state.isOver = true
  await chaos
  await put(['w/end', 'end'])
  await watching
  const seen = found.map(change => `${change.commitTs} ${textOf(change)}`)
  t.equal(new Set(seen).size, seen.length, 'nothing twice')
  const order = found.map(({ commitTs }) => commitTs)
  t.same(
    order,
    [...order].sort((left, right) => (left < right ? -1 : left > right ? 1 : 0)),
  )
  const missed = written.map(({ text, commitTs }) => `${commitTs} ${text}`).filter(text => !seen.includes(text))
  t.same(missed, [])
  t.ok(
    state.moves > 10 && written.length > 200,
    `${state.moves} moves, ${state.splits} splits, ${written.length} versions`,
  )
})

test('raw keys cannot be watched, and invalid options are refused with a message', async t => {
  t.throws(() => client.watch({ key: 'a', prefix: 'b' }), /only one of key, prefix, or start and end/)
  t.throws(() => client.watch({ from: 1n, withState: true }), /withState cannot be combined with from/)
  const route = (await pd.getRegion(encodeBytes(Buffer.from('r\0\0\0a'))))!
  const address = cluster.stores.find(({ storeId }) => storeId === route.leader!.storeId)!.address
  const answer = await channel(address).call(
    'KvWatch',
    {
      context: {
        regionId: route.region.regionId,
        epoch: route.region.epoch,
        peerId: route.leader!.peerId,
        timeoutMs: 1_000,
      },
      start: encodeBytes(Buffer.from('r\0\0\0a')),
      end: new Uint8Array(0),
      after: 1n as never,
      afterKey: new Uint8Array(0),
      wanted: 0n as never,
      waitMs: 10,
    },
    { timeoutMs: 1_000 },
  )
  t.match(answer, { result: { ok: false, error: { kind: 'InvalidArgument', reason: /raw keys have no versions/ } } })
})

test('a watch that starts just as the last watch of its keys ends gets later changes', async t => {
  for (let ticks = 0; ticks < 8; ticks++) {
    const first = client.watch({ prefix: 'again/' })[Symbol.asyncIterator]()
    await Promise.all([first.next(), put(['again/key', 'first'])])
    const ended = first.return!()
    for (let tick = 0; tick < ticks; tick++) await Promise.resolve()
    const [found] = await Promise.all([
      take(client.watch({ prefix: 'again/' }), 1),
      put(['again/key', `${ticks}`]),
      ended,
    ])
    t.same(found.map(textOf), [`again/key=${ticks}`])
  }
})

test('the next change may be requested before the previous one has arrived; a watch is iterated once', async t => {
  const watch = client.watch({ prefix: 'eager/' })
  const changes = watch[Symbol.asyncIterator]()
  const asked = Promise.all([changes.next(), changes.next(), changes.next()])
  for (const round of '123') await put(['eager/a', round], ['eager/b', round])
  t.same(
    (await asked).map(({ value }) => textOf(value as Change)),
    ['eager/a=1', 'eager/b=1', 'eager/a=2'],
  )
  await changes.return!()
  t.throws(() => watch[Symbol.asyncIterator](), { code: 'InvalidArgument', message: /once/ })
})

test('an invalid start position is refused at once', async t => {
  for (const from of [null, {}, 5, '5', 1n << 64n, { commitTs: 5n }, { commitTs: 5n, key: {} }]) {
    t.throws(() => client.watch({ from: from as bigint }), { code: 'InvalidArgument' })
  }
})

test('a watch from long ago holds its versions at once, whoever watched before', async t => {
  const own = cluster.connection().client
  const from = await pd.tso(1)
  await put(['held/key', 'old'])
  const watches = [own.watch({ prefix: 'held/', withState: true }), own.watch({ prefix: 'held/', from })].map(one =>
    one[Symbol.asyncIterator](),
  )
  for (const watch of watches) await watch.next()
  const isHeld = async (): Promise<boolean> => (await pd.getGcStatus()).barriers.some(({ ts }) => ts === from)
  for (let tries = 0; tries < 500 && !(await isHeld()); tries++) await pause(20)
  t.ok(await isHeld())
  for (const watch of watches) await watch.return!()
})

test('withOldValues gives each change the value before it, live and from stored versions', async t => {
  const long = 'l'.repeat(2_000)
  await put(['old/1', 'first'])
  const from = await pd.tso(1)
  const [live, plain] = [true, false].map(withOldValues => take(client.watch({ prefix: 'old/', withOldValues }), 5))
  await pause(50)
  await put(['old/1', long], ['old/2', ''])
  await put(['old/2', 'second'])
  await client.transact(txn => {
    txn.delete('old/1')
  })
  await put(['old/1', 'again'])
  const changes = await live!
  t.strictSame(
    changes.map(({ oldValue }) => oldValue && fromUtf8(oldValue)),
    ['first', undefined, '', long, undefined],
  )
  t.same((await plain!).map(textOf), changes.map(textOf))
  t.notOk((await plain!).some(change => 'oldValue' in change))
  // The store drops the region's recent changes 10 s after the last poll.
  await pause(12_000)
  t.same(await take(client.watch({ prefix: 'old/', from, withOldValues: true }), 5), changes)
  t.throws(() => client.watch({ withOldValues: 'yes' as never }), /withOldValues must be true or false/)
})

test('old values that exceed one response arrive in several', async t => {
  const values = ['a', 'b', 'c'].map(letter => letter.repeat(700_000))
  const from = await pd.tso(1)
  for (const value of values) await put(['large/1', value], ['large/2', 'small'])
  const changes = await take(client.watch({ prefix: 'large/', from, withOldValues: true }), 6)
  t.strictSame(
    changes.map(({ oldValue }) => oldValue?.length),
    [undefined, undefined, 700_000, 5, 700_000, 5],
  )
})
