/** The state machine of a merge: whoever applies the same logs, in whatever order of the two, decides alike. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term } from '../../../../src/common/ids.js'
import type { Epoch, Region } from '../../../../src/common/cluster/region.js'
import { EntryType, type Entry } from '../../../../src/raft/types.js'
import { readEntryHeader } from '../../../../src/store/replica/apply/entry.js'
import {
  decodeMergeFacts,
  encodeCommitMerge,
  encodeMergeFacts,
  encodePrepareMerge,
  encodeRollbackMerge,
  hasTaken,
  inheritedFacts,
  noMerges,
  prepareOf,
  takingFacts,
  type MergeFacts,
} from '../../../../src/store/replica/apply/merge-records.js'
import {
  isAttempt,
  mergeOutcome,
  mergeOutcomeAtSuccessor,
  reshaped,
  takes,
  unequalText,
  type Shaped,
} from '../../../../src/store/replica/apply/merge-rules.js'

const peers = (first: number): Region['peers'] =>
  [1, 2, 3].map(store => ({ peerId: peerId(first + store), storeId: storeId(store), role: 'voter' as const }))
const keyOf = (text: string): Uint8Array => (text === '' ? emptyBytes : utf8(text))
const shaped = (id: number, start: string, end: string, epoch: Epoch, merge: MergeFacts = noMerges): Shaped => ({
  region: { regionId: regionId(id), startKey: keyOf(start), endKey: keyOf(end), epoch, peers: peers(id * 10) },
  merge,
})
const entry = (index: number, data: Uint8Array): Entry => ({
  type: EntryType.Normal,
  index: logIndex(index),
  term: term(7),
  data,
})
const apply = (state: Shaped, one: Entry, source?: Shaped): Shaped =>
  reshaped(state, one, readEntryHeader(one.data), source) ?? state

const source = shaped(2, '', 'm', { confVer: 3, version: 5 })
const target = shaped(1, 'm', '', { confVer: 4, version: 2 })
const prepare = entry(
  9,
  encodePrepareMerge({ target: regionId(1), epoch: target.region.epoch }, source.region.epoch, 1_000),
)
const frozen = apply(source, prepare)
const commit = entry(20, encodeCommitMerge({ source: regionId(2), prepare }, target.region.epoch, 1_000))

t.test('the target absorbs the source, with its range and a version above both', t => {
  t.same(frozen.region.epoch, { confVer: 4, version: 6 })
  t.ok(takes(target, commit))
  t.ok(isAttempt(frozen, commit))
  t.notOk(isAttempt(source, commit), 'a source that has not come to prepare is not as it was taken')
  const grown = apply(target, commit, frozen)
  t.same([grown.region.startKey.length, grown.region.endKey.length], [0, 0])
  t.same(grown.region.epoch, { confVer: 4, version: 7 })
  t.ok(hasTaken(grown.merge, regionId(2)))
  t.equal(apply(grown, commit, frozen), grown, 'a second commit finds another epoch')
  t.end()
})

t.test('a replica with the merging region but without its log can rebuild the PrepareMerge entry', t => {
  t.same(prepareOf(frozen.merge.merging!, frozen.region.epoch), prepare)
  t.end()
})

t.test(
  'whatever ends the epoch of the target makes the commit void; only then is the source rolled back, and only of that attempt',
  t => {
    const cut = { ...target, region: { ...target.region, epoch: { confVer: 4, version: 3 } } }
    t.notOk(takes(cut, commit))
    t.equal(apply(cut, commit, frozen), cut)
    t.equal(mergeOutcome(frozen.merge.merging!, regionId(2), target), 'open')
    t.equal(mergeOutcome(frozen.merge.merging!, regionId(2), cut), 'void')
    const rollback = (index: number, of: Shaped): Entry =>
      entry(11, encodeRollbackMerge(logIndex(index), of.region.epoch, 0))
    t.equal(apply(frozen, rollback(8, frozen)), frozen, 'of another attempt')
    const thawed = apply(frozen, rollback(9, frozen))
    t.same(thawed.region.epoch, { confVer: 4, version: 7 })
    t.equal(thawed.merge.merging, undefined)
    t.equal(apply(thawed, rollback(9, frozen)), thawed, 'a second one finds another epoch')
    const again = apply(
      thawed,
      entry(15, encodePrepareMerge({ target: regionId(1), epoch: cut.region.epoch }, thawed.region.epoch, 2_000)),
    )
    t.notOk(isAttempt(again, commit), 'the commit of the first attempt is not one of the second')
    t.end()
  },
)

t.test('a region that is the source of a merge cannot be a target', t => {
  const other = shaped(3, '', 'a', { confVer: 1, version: 9 })
  const freeze = entry(
    4,
    encodePrepareMerge({ target: regionId(2), epoch: frozen.region.epoch }, other.region.epoch, 0),
  )
  const taking = entry(10, encodeCommitMerge({ source: regionId(3), prepare: freeze }, frozen.region.epoch, 0))
  t.notOk(takes(frozen, taking))
  t.equal(apply(frozen, taking, apply(other, freeze)), frozen)
  t.end()
})

t.test('descendants remember which region was merged into which, and know when that history is incomplete', t => {
  const grown = apply(target, commit, frozen)
  const child = { region: grown.region, merge: inheritedFacts(grown.merge) }
  t.equal(mergeOutcome(frozen.merge.merging!, regionId(2), child), 'taken')
  const heir = takingFacts(noMerges, { by: regionId(8), version: 30, source: grown })
  t.same(
    heir.taken.map(({ regionId: id, by, version }) => [id, by, version]),
    [
      [2, 1, 30],
      [1, 8, 30],
    ],
  )
  t.equal(mergeOutcomeAtSuccessor(frozen.merge.merging!, regionId(2), { region: grown.region, merge: heir }), 'taken')
  t.equal(mergeOutcomeAtSuccessor(frozen.merge.merging!, regionId(77), { region: grown.region, merge: heir }), 'void')
  t.equal(
    mergeOutcomeAtSuccessor({ ...frozen.merge.merging!, target: regionId(66) }, regionId(77), {
      region: grown.region,
      merge: heir,
    }),
    undefined,
  )
  let facts = grown.merge
  for (let version = 10; version < 200; version++) {
    facts = takingFacts(facts, {
      by: regionId(1),
      version,
      source: shaped(version, '', 'a', { confVer: 1, version: 1 }),
    })
  }
  t.ok(facts.taken.length <= 64)
  const late = { region: { ...grown.region, epoch: { confVer: 4, version: 200 } }, merge: facts }
  t.equal(mergeOutcome(frozen.merge.merging!, regionId(2), late), 'unknown')
  t.equal(mergeOutcome({ ...frozen.merge.merging!, epoch: { confVer: 4, version: 190 } }, regionId(2), late), 'void')
  for (const one of [noMerges, frozen.merge, grown.merge, facts]) t.same(decodeMergeFacts(encodeMergeFacts(one)), one)
  t.end()
})

t.test('only neighbours with replicas in the same roles on the same stores become one', t => {
  t.equal(unequalText(source.region, target.region), undefined)
  t.match(unequalText(source.region, { ...target.region, startKey: utf8('n') }), /not adjacent/)
  t.match(unequalText(source.region, { ...target.region, peers: target.region.peers.slice(1) }), /same stores/)
  const learning = target.region.peers.map((peer, at) => (at === 0 ? { ...peer, role: 'learner' as const } : peer))
  t.match(unequalText(source.region, { ...target.region, peers: learning }), /same stores/)
  const whole = shaped(5, '', '', { confVer: 1, version: 1 }).region
  t.match(unequalText(whole, whole), /not adjacent/, 'the end of all keys is not their beginning')
  t.end()
})
