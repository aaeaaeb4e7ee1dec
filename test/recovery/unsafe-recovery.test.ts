import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { storeId } from '../../src/common/ids.js'
import { decodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf } from '../../src/engine/api.js'
import { UnsafeRecovery, type RecoveryOptions, type RecoveryReport } from '../../src/recovery/unsafe-recovery.js'
import { rounds } from '../long.js'
import { engineKey, play, refusalOf, type Cluster, type Shape } from '../pd/cluster-kit.js'

const shapeOf = (stores: number, more: Partial<Shape> = {}): Shape => ({
  members: 1,
  stores,
  ...more,
  pd: { storeDisconnectMs: 3_000, ...more.pd },
  store: { storeHeartbeatMs: 500, regionHeartbeatMs: 500, ...more.store },
})
const recovery = (c: Cluster, lost: readonly number[], more: Partial<RecoveryOptions> = {}): UnsafeRecovery =>
  new UnsafeRecovery({
    env: c.env,
    pd: c.pd,
    channel: c.channel,
    failed: lost.map(at => c.storeIds.get(`store-${at}`) ?? storeId(at)),
    ...more,
  })
const text = (key: Uint8Array): string => fromUtf8(decodeBytes(key)?.plain.subarray(4) ?? emptyBytes)
const story = (c: Cluster, { outcome, losses }: RecoveryReport): string[] => [
  outcome,
  ...losses.map(
    one =>
      `${text(one.startKey)}..${text(one.endKey)} ${one.source ? c.nameOf(one.source.storeId) : 'lost'}${one.isBehind ? ' behind' : ''}`,
  ),
]
const epoch = { confVer: 0, version: 0 }

async function lose(c: Cluster, lost: readonly number[]): Promise<void> {
  for (const at of lost) c.kill(`store-${at}`)
  await c.sleep(4_000)
}

async function put(c: Cluster, keys: string, value: string): Promise<void> {
  const client = c.client()
  for (const key of keys) await client.raw.put(key, value, { retryUndetermined: true })
  client.close()
}

async function rows(c: Cluster): Promise<string> {
  const found: string[] = []
  for await (const { key, value } of c.client().raw.scan({}))
    found.push(`${fromUtf8(key)}${fromUtf8(value).substring(0, 8)}`)
  return found.join(' ')
}

/** Has the region of `key` on these stores, by a rule. */
async function place(c: Cluster, key: string, stores: readonly number[]): Promise<void> {
  for (const [name, id] of c.storeIds) await c.pd.setStoreLabels(id, { name })
  const { startKey, endKey } = (await c.pd.getRegion(engineKey(key)))!.region
  const values = stores.map(at => `store-${at}`)
  await c.pd.setPlacement(
    JSON.stringify({
      group_id: 'pd',
      id: key,
      index: 1,
      override: true,
      role: 'voter',
      count: stores.length,
      label_constraints: [{ key: 'name', op: 'in', values }],
      start_key: Buffer.from(startKey).toString('hex'),
      end_key: Buffer.from(endKey).toString('hex'),
    }),
  )
  await c.until(
    `${key} is placed`,
    async () =>
      (await c.pd.getRegion(engineKey(key)))!.region.peers
        .map(peer => (peer.role === 'voter' ? c.nameOf(peer.storeId) : ''))
        .sort()
        .join() === values.join(),
  )
}

t.test('a recovery finishes although one survey takes minutes, as in a large cluster', t =>
  play(t, shapeOf(3), async c => {
    await c.until(
      'three replicas',
      async () => (await c.routes())[0]?.region.peers.filter(one => one.role === 'voter').length === 3,
    )
    await put(c, 'a', '1')
    await lose(c, [2, 3])
    const scanRegions: typeof c.pd.scanRegions = async (...range) => {
      await c.sleep(91_000)
      return await c.pd.scanRegions(...range)
    }
    const pd = new Proxy(c.pd, {
      get: (target, name: keyof typeof c.pd) =>
        name === 'scanRegions' ? scanRegions : (target[name] as () => unknown).bind(target),
    })
    t.same(story(c, await recovery(c, [2, 3], { pd }).run()), ['finished', '.. store-1'])
  }),
)

t.test('two of four stores are lost during a snapshot: holes are listed, and the failed stores change nothing', t =>
  play(t, shapeOf(4, { store: { snapshotBytesPerSecond: 20_000, snapshotChunkBytes: 4_000 } }), async c => {
    await c.split('h', 'p')
    await c.sleep(1_000)
    for (const [key, stores] of [
      ['a', [1, 3, 4]],
      ['h', [3, 4]],
      ['p', [1, 2, 3]],
    ] as const)
      await place(c, key, stores)
    await put(c, 'abcdhp', '1'.repeat(50_000))
    const [first, , healthy] = await c.routes()
    const peer = first!.region.peers.find(one => c.nameOf(one.storeId) === 'store-1')!
    await refusalOf(c.pd.addOperator({ kind: 'transferLeader', regionId: first!.region.regionId, epoch, peer }))
    await c.sleep(1_000)
    void refusalOf(place(c, 'a', [1, 2, 3, 4]))
    await c.until(
      'a snapshot between the living',
      () =>
        c.stores.get('store-1')!.stats().snapshotsSending > 0 &&
        c.stores.get('store-2')!.stats().snapshotsReceiving > 0,
    )
    // One dies. The other only stands still, and will go on where it was.
    c.machine('store-4').node.pause()
    await lose(c, [3])
    t.same(story(c, await recovery(c, [3, 4]).plan()), ['planned', '..h store-1', 'h..p lost'])
    t.ok(
      (await c.pd.getStores()).every(store => store.state === 'up') && !c.logged.has('store-1 region.salvage'),
      'a dry run',
    )
    t.same(story(c, await recovery(c, [3, 4]).run()), ['finished', '..h store-1', 'h..p lost'])
    t.equal((await c.routes())[2]!.region.regionId, healthy!.region.regionId)
    await put(c, 'abci', '2')
    t.match(await refusalOf(c.startStore('store-3')), /must not come back/)
    c.kill('store-3')
    c.cut('store-4', ['pd-1'])
    c.machine('store-4').node.resume()
    await c.sleep(10_000)
    c.links.heal()
    await c.until('it is told', () => c.ended.length > 0)
    t.match(c.ended.splice(0, 1), [/^store-4.*tombstone/])
    t.equal(await rows(c), 'a2 b2 c2 d11111111 i2 p11111111')
    t.same(story(c, await recovery(c, [3, 4]).run()), ['finished'], 'nothing is done twice')
  }),
)

t.test('a majority that was only cut off comes back with a leader and later writes, and changes nothing', t =>
  play(t, shapeOf(3), async c => {
    await put(c, 'a', '1')
    await c.sleep(500)
    c.cut('store-3', ['store-1', 'store-2'])
    await put(c, 'ab', '2')
    for (const name of ['store-1', 'store-2']) c.cut(name, ['pd-1', 'tool'])
    await c.sleep(5_000)
    t.same(story(c, await recovery(c, [1, 2]).run()), ['finished', '.. store-3'])
    c.links.heal()
    for (const name of ['store-1', 'store-2']) c.cut(name, ['pd-1'])
    await c.sleep(10_000)
    c.links.heal()
    await c.until('both are told', () => c.ended.length === 2)
    t.match(c.ended.splice(0), [/tombstone/, /tombstone/])
    t.equal(await rows(c), 'a1')
  }),
)

t.test('a survivor that missed splits supplies only the keys that no other replica has', t =>
  play(t, shapeOf(4), async c => {
    await c.sleep(1_000)
    await place(c, 'a', [1, 2, 3])
    await put(c, 'ahp', '1')
    await c.sleep(500)
    c.kill('store-3')
    await c.split('h', 'p')
    await place(c, 'h', [4])
    await put(c, 'ahp', '2')
    await lose(c, [1, 2])
    await c.startStore('store-3')
    t.same(story(c, await recovery(c, [1, 2]).run()), ['finished', '..h store-3 behind', 'p.. store-3 behind'])
    t.equal(await rows(c), 'a1 h2 p1')
    t.equal(c.machine('store-3').disk.engine.get(Cf.Default, engineKey('h')), undefined)
  }),
)

t.test(
  'amid writes, splits and merges, all that a survivor has acknowledged is kept, also if it loses power at any step',
  async t => {
    const points = [
      'salvage.before-ending',
      'salvage.before-batch',
      'salvage.written',
      'salvage.flushed',
      'store.tombstone-durable',
    ]
    let replays = 0
    for (let seed = 1; seed <= rounds(10, 100); seed++) {
      const stores = seed % 2 === 0 ? 5 : 3
      await play(
        t,
        shapeOf(stores, { seed, pd: { maxReplicas: stores }, store: { regionHeartbeatMs: 100 } }),
        async c => {
          await c.split('h', 'p')
          // From now on each commit needs the last store. Of five, the last but one survives too, behind.
          const away = stores === 5 ? [2, 4] : [2]
          const client = c.client()
          const acknowledged: string[] = []
          const ends = [...'ahp'].map(key =>
            c.load(async round => {
              const isCounted = !c.stores.has('store-2')
              await client.raw.put(`${key}${round}`, '!', { timeoutMs: 500 })
              if (isCounted) acknowledged.push(`${key}${round}!`)
            }, 3),
          )
          const [source, target] = (await c.routes()).map(route => route.region.regionId)
          await c.until(
            'a merge is asked for',
            async () =>
              (await refusalOf(
                c.pd.addOperator({ kind: 'mergeRegion', regionId: source!, epoch, target: target! }),
              )) === '',
          )
          while (c.stores.get('store-1')!.peers(source!)[0]?.region.epoch.version === 2) await c.sleep(0.2)
          for (const at of away) c.kill(`store-${at}`)
          void refusalOf(c.split('p5'))
          await c.sleep(c.random.float() * 15)
          const lost = stores === 5 ? [1, 2, 3] : [1, 2]
          await Promise.all([lose(c, lost), ...ends.map(end => end())])
          if (stores === 5) await c.startStore('store-4')
          if (
            c.stores
              .get(`store-${stores}`)!
              .peers(0)
              .some(one => one.committed < one.lastIndex)
          )
            replays++
          c.killAt = points[seed % points.length]
          const running = recovery(c, lost).run()
          await c.until('a survivor loses power', () => c.killAt === undefined)
          for (let at = lost.length + 1; at <= stores; at++)
            if (!c.stores.has(`store-${at}`)) await c.startStore(`store-${at}`)
          const report = await running
          t.match(
            story(c, report).join(),
            /^finished,\.\.((\w+) store-\d( behind)?,\2\.\.)* store-\d( behind)?$/,
            `seed ${seed} ${report.obstacles.join()}`,
          )
          await c.whole()
          const kept = (await rows(c)).split(' ')
          t.same(
            acknowledged.filter(row => !kept.includes(row)),
            [],
            `${acknowledged.length} writes`,
          )
        },
      )
    }
    t.ok(replays > 3, `${replays} logs ended with entries not known to be committed`)
  },
)

t.test('an aborted run says what is open, and the next one goes on', t =>
  play(t, shapeOf(3), async c => {
    await c.split('h')
    await c.sleep(1_000)
    await place(c, 'h', [1, 2])
    await put(c, 'ah', '1')
    await c.sleep(500)
    await lose(c, [1, 2])
    const aborted = await recovery(c, [1, 2], { isAborted: () => c.logged.has('store-3 region.salvage') }).run()
    t.same(
      [story(c, aborted), aborted.losses.map(one => one.regionId !== undefined)],
      [
        ['aborted', '..h store-3', 'h.. lost'],
        [true, false],
      ],
    )
    c.kill('pd-1')
    await c.startMember('pd-1')
    t.same(story(c, await recovery(c, [1, 2]).run()), ['finished', 'h.. lost'])
    t.equal(await rows(c), 'a1')
  }),
)

t.test('a membership check with PD does not count as contact with a leader', t =>
  play(t, shapeOf(3, { store: { peerStaleMs: 500 } }), async c => {
    await put(c, 'a', '1')
    await lose(c, [1, 2])
    const { region, lastIndex } = c.stores.get('store-3')!.peers(0)[0]!
    const step = { action: 'replay', regionId: region.regionId, lastIndex, bounds: [], version: 9 }
    // The checks come more often than an election timeout. A replay changes nothing here, so it can be repeated.
    for (let round = 0; round < 8; round++) {
      await c.sleep(300)
      t.match(await c.channel('store-3:20160').call('Salvage', step, { timeoutMs: 1_000 }), { result: { ok: true } })
    }
  }),
)

t.test('what is not lost is not recovered', t =>
  play(t, shapeOf(3), async c => {
    t.match(await refusalOf(recovery(c, [99]).run()), /there is no store 99; there are 1,/)
    t.match(await refusalOf(recovery(c, [2]).run()), /responds at store-2:20160: it is not lost/)
    const {
      region: { regionId },
      lastIndex,
    } = c.stores.get('store-3')!.peers(0)[0]!
    const steps = [
      ['drop', [], /has a leader/],
      ['refound', [emptyBytes, emptyBytes], /has a leader/],
      ['fill', [emptyBytes, emptyBytes], /overlaps this range/],
      ['fill', [engineKey('b'), engineKey('a')], /ascending/],
      ['burn', [], /one of replay, drop/],
    ] as const
    for (const [action, bounds, reason] of steps) {
      t.match(
        await c
          .channel('store-3:20160')
          .call('Salvage', { action, regionId, lastIndex, bounds, version: 9 }, { timeoutMs: 1_000 }),
        { result: { error: { reason } } },
      )
    }
    c.cut('store-2', ['tool'])
    t.match(await refusalOf(recovery(c, [2]).run()), /store \d+ reported to PD/)
    await lose(c, [1, 2])
    t.match(await refusalOf(recovery(c, [1]).run()), /store-2:20160 does not respond.*name it as lost/)
    t.ok((await c.pd.getStores()).every(store => store.state === 'up'))
  }),
)
