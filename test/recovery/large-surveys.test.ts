/** What `recover-pd` and unsafe recovery hold and do when they survey many stores. */
import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import { planRecovery, type RecoverySurvey } from '../../src/pd/core/recovery-plan.js'
import { KeyCover } from '../../src/pd/core/regions/key-cover.js'
import { RegionTree } from '../../src/pd/core/regions/region-tree.js'
import { surveyStores } from '../../src/recovery/pd-rebuild.js'
import type { RpcChannel } from '../../src/transport/api.js'

const keyOf = (at: number): Uint8Array => Uint8Array.of(at >> 8, at)

t.test('recover-pd surveys a few stores at a time, and keeps one copy of equal regions', async t => {
  const calls = { open: 0, most: 0 }
  const channel = (address: string): unknown => ({
    async call() {
      calls.most = Math.max(calls.most, ++calls.open)
      await setImmediate()
      calls.open--
      const peers = [{ peerId: address === '99' ? 3 : 2, storeId: 1, role: 'voter' }]
      const regions = [{ regionId: 1, startKey: keyOf(0), endKey: keyOf(1), epoch: { confVer: 1, version: 1 }, peers }]
      return { answered: true, result: { ok: true, value: { regions, knownStores: [], more: false } } }
    },
  })
  const addresses = Array.from({ length: 100 }, (_, at) => String(at))
  const { surveys } = await surveyStores(addresses, channel as () => RpcChannel, 0)
  t.equal(surveys.length, 100)
  t.equal(calls.most, 32)
  t.equal(new Set(surveys.flatMap(survey => survey.regions)).size, 2, 'a contradicting report stays')
})

t.test('a cover of ranges in any order is built without shifting them', async t => {
  const spans = Array.from({ length: 1_000 }, (_, at) => (at * 7) % 1_000)
    .filter(at => at !== 500)
    .map(at => ({ startKey: keyOf(at), endKey: keyOf(at === 3 ? 9 : at + 1) }))
  const add = t.capture(KeyCover.prototype, 'add', KeyCover.prototype.add)
  const cover = new KeyCover(spans)
  t.equal(add().length, 0)
  t.same(
    cover.gapsIn({ startKey: keyOf(0), endKey: keyOf(1_000) }).map(({ startKey, endKey }) => [...startKey, ...endKey]),
    [[...keyOf(500), ...keyOf(501)]],
  )
})

t.test('unsafe recovery builds a region tree only for the keys that it recovers', async t => {
  const routes = Array.from({ length: 500 }, (_, at) => {
    const peers = (at === 7 ? [1, 8, 9] : [1]).map(storeId => ({ peerId: storeId, storeId, role: 'voter' }))
    const [startKey, endKey] = [at, at + 1].map(border => (border % 500 === 0 ? new Uint8Array() : keyOf(border)))
    return {
      region: { regionId: at + 1, startKey, endKey, epoch: { confVer: 2, version: 1 }, peers },
      leader: peers[0],
    }
  })
  const survivors = routes.map(({ region }, at) => {
    const own = { ...region, epoch: { confVer: at === 7 ? 1 : 2, version: 1 } }
    return { region: own, storeId: 1, isLeader: at !== 7, mergesInto: 0 }
  })
  const put = t.capture(RegionTree.prototype, 'putRegion', RegionTree.prototype.putRegion)
  const { losses } = planRecovery({ failed: new Set([8, 9]), survivors, routes } as unknown as RecoverySurvey)
  t.equal(put().length, 1)
  t.match(losses, [{ isBehind: true }])
})
