import t from 'tap'
import { toHex, utf8 } from '../../../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, storeId, term, ts } from '../../../../src/common/ids.js'
import type { Region } from '../../../../src/common/cluster/region.js'
import { BatchWriter } from '../../../../src/engine/batch-writer.js'
import { noIngests } from '../../../../src/meta/files/ingest-history.js'
import { encodeProposal } from '../../../../src/pd/core/commands.js'
import { encodeStateRecord } from '../../../../src/pd/group/raft-storage.js'
import { encodePeerContext, encodeSplit } from '../../../../src/store/replica/apply/entry.js'
import { writeRecords } from '../../../../src/store/replica/apply/applier.js'
import {
  decodeSnapshotData,
  encodeLogRecord,
  encodeRegion,
  encodeSnapshotData,
} from '../../../../src/store/replica/apply/state-records.js'
import { noMerges } from '../../../../src/store/replica/apply/merge-records.js'

// What is in the folders of running clusters: a change of these bytes is a new version of a record, never a new golden text.
const region: Region = {
  regionId: regionId(300),
  startKey: utf8('a'),
  endKey: utf8('m'),
  epoch: { confVer: 2, version: 129 },
  peers: [
    { peerId: peerId(2 ** 33 + 5), storeId: storeId(1), role: 'voter' },
    { peerId: peerId(7), storeId: storeId(2), role: 'learner' },
  ],
}
const regionHex =
  '2c0100000000000001000000000000006101000000000000006d020000000000000081000000000000000200000000000000' +
  '05000000020000000100000000000000000700000000000000020000000000000001'
const store = {
  storeId: storeId(1),
  address: 'h:1',
  statusAddress: '',
  version: '1',
  state: 'offline' as const,
  startedAtWallMs: 5,
  labels: { b: '2', a: '1' },
}

t.test('a store writes numbers as eight bytes', async t => {
  t.equal(toHex(encodeRegion(region)), `01${regionHex}`)
  const record = { state: 'applying' as const, peerId: peerId(7), index: logIndex(9), term: term(3), region }
  t.equal(toHex(encodeLogRecord(record)), `0102070000000000000009000000000000000300000000000000${regionHex}`)
  t.equal(
    toHex(encodeLogRecord({ state: 'invited', peerId: peerId(7), confVer: 3 })),
    '010407000000000000000300000000000000',
  )
  const part = { endKey: utf8('c'), ids: { regionId: regionId(4), peerIds: [peerId(5)] } }
  t.equal(
    toHex(encodeSplit([part], region.epoch, 8)),
    '0200010002000000810000000000000000002040' +
      '0100000000000000040000000000000001000000000000006301000000000000000500000000000000',
  )
  t.equal(toHex(encodePeerContext(region.peers[1]!, 2)), '07000000000000000200000000000000010200000000000000')
})

t.test('PD writes numbers as varints', async t => {
  const id = { incarnation: 300, sequence: 2 ** 40 }
  t.equal(
    toHex(encodeProposal(id, { kind: 'bootstrap', store, region })),
    '01ac02808080808020010103683a310001310105020161013101620132ac020161016d0281010285808080200100070201',
  )
  const ids = { voters: [peerId(1), peerId(200)], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: true }
  t.equal(
    toHex(encodeStateRecord({ index: logIndex(1000), term: term(2), confState: ids, data: utf8('state') })),
    '01e80702010201c801000000057374617465',
  )
})

const plain = { snapshotId: 's', region, safePoint: ts(0n), merge: noMerges, ingests: noIngests }

t.test("every version of a snapshot's data is read, and the last is written", async t => {
  const collected = { ...plain, safePoint: ts(9n) }
  const taken = [{ regionId: regionId(4), by: regionId(300), version: 6 }]
  const merged = { ...collected, merge: { ...noMerges, taken } }
  const ranges = [{ start: utf8('b'), end: utf8('c'), oldestTs: ts(2n), ingestedTs: ts(3n) }]
  const ingested = { ...merged, ingests: { ranges, floorTs: ts(1n) } }
  const head = `010000000000000073${regionHex}`
  const safePoint = '0900000000000000'
  const merge = '000000000000000000010000000000000004000000000000002c010000000000000600000000000000'
  const history = '0100000000000000010000000000000001000000000000006201000000000000006302000000000000000300000000000000'
  const newest = `04${head}${safePoint}${merge}3b00000000000000020000000000000000${history}`
  for (const [hex, data] of [
    [`01${head}`, plain],
    [`02${head}${safePoint}`, collected],
    [`03${head}${safePoint}${merge}`, merged],
    [`04${head}${safePoint}${merge}330000000000000001${history}`, ingested],
    [newest, ingested],
  ] as const)
    t.strictSame(decodeSnapshotData(Uint8Array.from(Buffer.from(hex, 'hex'))), data)
  t.equal(toHex(encodeSnapshotData(ingested)), newest)
  t.equal(encodeSnapshotData(plain)[0], 4)
})

t.test('a snapshot without merges and ingests leaves no records of them', async t => {
  const { merge, ingests } = decodeSnapshotData(encodeSnapshotData(plain))!
  const writer = new BatchWriter()
  writeRecords(writer, region, merge, ingests)
  t.equal(writer.count, 1)
})
