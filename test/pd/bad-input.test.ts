/** Wrong rules, labels, schedulers, operators, limits and ids over RPC. `karst ctl` prints these kinds and messages. */
import t from 'tap'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import type { PdRefusedError } from '../../src/pd/api.js'
import { engineKey, play } from './cluster-kit.js'

t.test('each is refused with a kind, and with what is allowed', t =>
  play(t, { members: 3, stores: 3 }, async cluster => {
    await cluster.split('m')
    await cluster.sleep(6_000)
    const { pd } = cluster
    const store = (await pd.getStores())[0]!
    const { regionId: id, epoch, peers } = (await cluster.routes())[0]!.region
    const place = { regionId: id, epoch }
    const nobody = storeId(999)
    const peer = peers[1]!
    const labels = (prefix: string): Record<string, string> =>
      Object.fromEntries(Array.from({ length: 40 }, (_, at) => [prefix + at, 'v']))
    const refused = async (asked: Promise<unknown>, message: RegExp, kind = 'InvalidArgument'): Promise<void> => {
      const reported = await asked.then(
        () => 'taken',
        (error: unknown) => `${(error as PdRefusedError).error?.kind}: ${(error as Error).message}`,
      )
      t.match(reported, new RegExp(`^${kind}: .*${message.source}`))
    }
    const noStore = /no store 999; there are \d+, \d+, \d+/
    await refused(pd.putStore({ ...store, storeId: nobody, state: 'offline' }), noStore)
    await refused(pd.setStoreLabels(nobody, { zone: 'a' }), noStore)
    await refused(pd.setStoreLabels(store.storeId, { 'karst-api': '1' }), /set by the store/)
    await pd.setStoreLabels(store.storeId, labels('a'))
    await refused(pd.setStoreLabels(store.storeId, labels('b')), /at most 64/)
    await refused(pd.changeScheduling({ action: 'add', scheduler: 'constructor' }), /the schedulers are evict-/)
    await refused(pd.changeScheduling({ action: 'limit', storeId: nobody, limit: 1 }), noStore)
    await refused(pd.changeScheduling({ action: 'limit', storeId: store.storeId, limit: 2e6 }), /1 to 1000000/)
    await refused(
      pd.scatterRegions([id], 'g'.repeat(300)),
      /groupLengthMax is 256, and this request has 300/,
      'LimitExceeded',
    )
    await refused(pd.explain('region', '999'), /no region 999; `karst ctl region` lists/, 'RegionNotFound')
    await refused(
      pd.addOperator({ kind: 'addLearner', ...place, peer: { ...peer, peerId: peerId(0), storeId: nobody } }),
      noStore,
    )
    const members = /it has peer \d+ on store \d+, /
    await refused(pd.addOperator({ kind: 'removePeer', ...place, peer: { ...peer, peerId: peerId(999) } }), members)
    await refused(
      pd.addOperator({ kind: 'splitRegion', ...place, keys: [engineKey('z')] }),
      /whose keys are \[/,
      'KeyNotInRegion',
    )
    await refused(pd.addOperator({ kind: 'mergeRegion', ...place, target: regionId(999) }), /its neighbours are \d+/)
    await refused(pd.addOperator({ kind: 'transferLeader', ...place, peer: { ...peer, storeId: nobody } }), members)
    await refused(
      pd.addOperator({ kind: 'changePeers', ...place, peers: [{ ...peer, storeId: nobody, role: 'learner' }] }),
      members,
    )
    const keys = Array.from({ length: 1_025 }, (_, at) => engineKey(`a${1_000 + at}`))
    await refused(pd.addOperator({ kind: 'splitRegion', ...place, keys }), /splitCountMax is 1024/, 'LimitExceeded')
    await refused(pd.removeMember(999), /it has 1 \(pd-1\)/)
    await refused(pd.replaceMember(cluster.followers[0]!, ['nowhere']), /http:\/\/host:port/)
    await refused(
      pd.setPlacement('{"group_id":"g","id":"r","role":"boss","count":0}'),
      /voter, leader, .* from 1 to 15/,
    )
    await refused(pd.setPlacement(`{"id":${'['.repeat(100_000)}${']'.repeat(100_000)}}`), /nested more than 16/)
  }),
)
