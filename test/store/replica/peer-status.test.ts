// A replica's state machines refuse the transitions that would corrupt data, and a turn notices a broken invariant.
import t from 'tap'
import { regionId } from '../../../src/common/ids.js'
import { checkInvariants } from '../../../src/store/loop/invariants.js'
import { PeerStatus } from '../../../src/store/replica/peer-status.js'
import type { Peer } from '../../../src/store/replica/peer.js'
import { RegionTable } from '../../../src/store/context/region-table.js'

class Status extends PeerStatus {
  readonly regionId = regionId(7)
}

t.test('a snapshot and a merge never control a replica together', t => {
  const installing = new Status()
  const claimed = new Status()
  installing.beginInstall()
  t.throws(() => installing.claimForMerge(), /region 7: a peer cannot be claimed by a merge when it is installing/)
  t.throws(() => installing.beginInstall(), /cannot begin to install/)
  t.same([installing.runsRaft, installing.hasRowsInPlace], [true, false])
  claimed.claimForMerge()
  t.throws(() => claimed.beginInstall(), /when it is claimed/)
  t.throws(() => claimed.endInstall(), /when it is claimed/)
  t.same([claimed.runsRaft, claimed.hasRowsInPlace], [false, true])
  t.end()
})

t.test('a removal is final, and must wait for an installation', t => {
  const peer = new Status()
  peer.beginInstall()
  t.throws(() => peer.markRemoved(), /cannot be removed when it is installing/)
  peer.endInstall()
  peer.markRemoved()
  t.ok(peer.isRemoved)
  t.throws(() => peer.markRemoved(), /when it is removed/)
  t.end()
})

t.test('the report of a merge outlasts a freeze', t => {
  const peer = new Status()
  peer.beginFreeze()
  peer.markReportedMerged()
  t.same([peer.isFreezing, peer.isObsolete], [true, true])
  peer.endFreeze()
  t.same([peer.isFreezing, peer.isObsolete], [false, true])
  t.end()
})

t.test('a stuck replica is damaged until a snapshot replaces its rows', t => {
  const peer = new Status()
  peer.markStuck()
  t.ok(peer.isDamaged)
  t.throws(() => peer.markDamaged(), /stuck/)
  peer.markIntact()
  t.same([peer.isDamaged, peer.isStuck], [false, false])
  t.end()
})

t.test('a broken invariant is reported with the states', t => {
  const fields = { node: { pendingSnapshotIndex: 0 }, queue: [], applying: [], absorbed: [], isLeader: false }
  const peer = Object.assign(new Status(), fields) as unknown as Peer
  const replicas = { peers: new Map([[peer.regionId, peer]]), table: new RegionTable() }
  t.doesNotThrow(() => checkInvariants(replicas, peer))
  peer.claimForMerge()
  t.throws(() => checkInvariants(replicas, peer), /\(claimed, merge none, intact\).*uninitialized/)
  peer.markRemoved()
  t.throws(() => checkInvariants(replicas, peer), /lists exactly the peers that are not removed/)
  t.end()
})
