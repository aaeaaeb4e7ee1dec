// A store learns that a region was merged while its replica of that region is installing a Raft snapshot.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { peerId, type RegionId } from '../../../src/common/ids.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { LogStateKind } from '../../../src/engine/api.js'
import { decodeLogRecord } from '../../../src/store/replica/apply/state-records.js'
import { StoreCluster, type Machine } from '../kit.js'

interface Scene {
  readonly cluster: StoreCluster
  readonly victim: Machine
  readonly source: RegionId
  /** Lets the source's installation continue. */
  readonly resume: () => void
}

function waitFor(cluster: StoreCluster, what: string, isDone: () => boolean): void {
  if (!cluster.world.until(isDone, 20_000)) throw new Error(`timed out: ${what}; ${cluster.fatal.join('; ')}`)
}

/** Holds back the ingest of the next Raft snapshot that the machine receives. */
function holdNextIngest({ engine }: Machine): { resume?: () => void } {
  const held: { resume?: () => void } = {}
  const stage = engine!.stage.bind(engine)
  engine!.stage = (start, end) => {
    engine!.stage = stage
    const staged = stage(start, end)
    const ingest = staged.ingest.bind(staged)
    staged.ingest = done => {
      held.resume = () => ingest(done)
    }
    return staged
  }
  return held
}

/**
 * The victim misses the rollback of a merge, so its source is still frozen when a snapshot arrives. During the installation,
 * the source leaves that store and is merged. The victim then gets a replica of the neighbour that records the merge.
 */
function mergedWhileInstalling(): Scene {
  const cluster = new StoreCluster(3, 8, { logGcCountLimit: 1, idleFlushMs: 300, peerStaleMs: 10_000 })
  cluster.bootstrap(3)
  cluster.mustPut('a', 'a0')
  const [{ regionId: source }, target] = cluster.mustSplit('m') as [Region, Region]
  const leaders = [cluster.elect(source), cluster.elect(target.regionId)]
  const victim = cluster.machines.find(machine => !leaders.includes(machine))!
  const place = (regionId: RegionId) => ({ regionId, epoch: cluster.region(regionId).epoch })
  const versionOn = ({ store }: Machine) => store!.peers(source)[0]?.region.epoch.version

  // A split of the target precedes the CommitMerge, and so aborts the merge.
  cluster.keeps = ({ regionId }) => regionId === target.regionId
  leaders[1]!.store!.splitRegion(cluster.context(target), [utf8('x')], () => {})
  cluster.world.runFor(20)
  cluster.operators.push({ kind: 'mergeRegion', ...place(source), target: target.regionId })
  waitFor(cluster, 'freeze', () => cluster.machines.every(machine => versionOn(machine) === 3))
  cluster.operators.length = 0
  cluster.keeps = ({ regionId, to }) => regionId === source && to.storeId === victim.id
  waitFor(cluster, 'rollback', () => versionOn(leaders[0]!) === 4)
  for (let at = 0; at < 40; at++) cluster.mustPut('a', 'a1')
  cluster.world.runFor(6_000)
  const held = holdNextIngest(victim)
  cluster.keeps = undefined
  waitFor(cluster, 'installation', () => held.resume !== undefined)

  const middle = cluster.region(cluster.at('n')).regionId
  for (const id of [source, middle, target.regionId]) {
    const peer = cluster.region(id).peers.find(one => one.storeId === victim.id)!
    cluster.mustOperate({ kind: 'removePeer', ...place(id), peer }, region => region.peers.length === 2)
  }
  cluster.mustOperate({ kind: 'mergeRegion', ...place(source), target: middle }, () => versionOn(leaders[0]!) === 5)
  waitFor(cluster, 'merge', () => cluster.at('a') === middle)
  cluster.mustSplit('m')
  cluster.world.runFor(1_000)
  const peer = { peerId: peerId(cluster.nextId++), storeId: victim.id, role: 'learner' } as const
  cluster.mustOperate({ kind: 'addLearner', ...place(middle), peer }, region => region.peers.length === 3)
  waitFor(cluster, 'new replica', () => (victim.store!.peers(middle)[0]?.applied ?? 0) > 0)
  cluster.world.runFor(5_000)
  return { cluster, victim, source, resume: held.resume! }
}

function remainsOf({ cluster, victim, source }: Scene): object {
  return {
    peers: victim.store!.peers(source).length,
    owner: victim.store!.regionAt(utf8('a'))?.regionId,
    record: decodeLogRecord(victim.log!.state(source, LogStateKind.Region))?.state,
    row: cluster.row(victim, 'a'),
    fatal: cluster.fatal,
  }
}

const nothing = { peers: 0, owner: undefined, record: 'tombstone', row: undefined, fatal: [] }

t.test('the replica is destroyed after the installation, and its range can be used again', t => {
  const scene = mergedWhileInstalling()
  const { cluster, victim } = scene
  scene.resume()
  cluster.world.runFor(5_000)
  t.strictSame(remainsOf(scene), nothing)
  const { regionId, epoch } = cluster.region(cluster.at('a'))
  const peer = { peerId: peerId(cluster.nextId++), storeId: victim.id, role: 'learner' } as const
  cluster.mustOperate({ kind: 'addLearner', regionId, epoch, peer }, region => region.peers.length === 3)
  t.ok(cluster.world.until(() => cluster.row(victim, 'a') === 'a1', 20_000))
  t.end()
})

for (const point of ['vacant', 'ingested', 'flushed']) {
  t.test(`a store that crashes when the snapshot is ${point} restarts, and destroys the replica`, t => {
    const scene = mergedWhileInstalling()
    const { cluster, victim } = scene
    if (point === 'vacant') cluster.kill(victim)
    else {
      cluster.world.onFailpoint = (_process, name) => {
        if (name === `store.snapshot-${point}`) victim.env.defer(() => cluster.kill(victim))
      }
      scene.resume()
      waitFor(cluster, 'crash', () => victim.store === undefined)
    }
    cluster.shapes.delete(scene.source)
    cluster.start(victim)
    cluster.world.runFor(2 * cluster.config.peerStaleMs!)
    t.strictSame(remainsOf(scene), nothing)
    t.end()
  })
}
