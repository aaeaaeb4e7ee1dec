/** One or more requests and responses of every RPC, with every optional field both ways. */
import { PackedRows } from '../../src/common/encoding/rows.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { logIndex, peerId, regionId, storeId, term, ts } from '../../src/common/ids.js'
import type { PeerRef, Region } from '../../src/common/cluster/region.js'
import type { Message } from '../../src/raft/types.js'
import { load, scheduleRequests, scheduleResponses } from './schedule-samples.js'
import { bulkRequests, bulkResponses } from './bulk-samples.js'
import { logBackupRequests, logBackupResponses } from './log-backup-samples.js'
import { queryRequests, queryResponses } from './query-samples.js'
import { txnRequests, txnResponses } from './txn-samples.js'
import type {
  RaftEnvelope,
  ReceivedOperator,
  RequestContext,
  Requests,
  Responses,
  RpcName,
  StoreMeta,
} from '../../src/wire/messages.js'

const keyspace = { id: 7, name: 'shop', state: 'enabled', createdAt: 1, stateChangedAt: 2, config: { a: 'b' } }
const position = { generation: 3, epoch: 9, token: 2 ** 52, idBound: 4_000, tsoBoundMs: 1_790_000_000_123 }

export const top = Number.MAX_SAFE_INTEGER

export const context: RequestContext = {
  regionId: regionId(2),
  epoch: { confVer: 3, version: top },
  peerId: peerId(5),
  timeoutMs: 4_000,
  limitMs: 9_000,
  extras: {
    storeId: storeId(top),
    term: term(9),
    apiVersion: 2,
    priority: 'low',
    readMode: 'stale',
    explain: true,
    continues: true,
    isMaintenance: true,
    restoreRun: 2 ** 40,
  },
}
const noContext: RequestContext = {
  regionId: regionId(0),
  epoch: { confVer: 0, version: 0 },
  peerId: peerId(0),
  timeoutMs: 0,
  extras: undefined,
}
export const peer: PeerRef = { peerId: peerId(101), storeId: storeId(1), role: 'voter' }
export const learner: PeerRef = { peerId: peerId(top), storeId: storeId(2 ** 40), role: 'learner' }
export const region: Region = {
  regionId: regionId(7),
  startKey: utf8('a'),
  endKey: utf8('m'),
  epoch: { confVer: 5, version: 2 ** 33 },
  peers: [peer, learner, { ...peer, role: 'incomingVoter' }, { ...peer, role: 'demotingVoter' }],
}
export const wholeRegion: Region = {
  regionId: regionId(1),
  startKey: emptyBytes,
  endKey: emptyBytes,
  epoch: { confVer: 1, version: 1 },
  peers: [],
}
const store: StoreMeta = {
  storeId: storeId(4),
  address: '127.0.0.1:20160',
  statusAddress: '127.0.0.1:20180',
  labels: { zone: 'a', host: 'löwe' },
  version: '0.1.0',
  state: 'up',
  startedAtWallMs: 1_790_000_000_123,
}
const bareStore: StoreMeta = {
  ...store,
  labels: {},
  version: '',
  state: 'tombstone',
  startedAtWallMs: 0,
  address: '',
  statusAddress: '',
}
const bytes = (count: number, seed: number): Uint8Array =>
  Uint8Array.from({ length: count }, (unused, i) => (i * 31 + seed) & 0xff)

export const message: Message = {
  type: 3,
  to: peerId(9),
  from: peerId(101),
  term: term(7),
  logTerm: term(6),
  index: logIndex(2 ** 45),
  entries: [],
  commit: logIndex(3),
  vote: peerId(0),
  reject: false,
  rejectHint: logIndex(0),
  context: emptyBytes,
  snapshot: undefined,
  responses: [],
}
export const envelope: RaftEnvelope = {
  regionId: regionId(7),
  epoch: { confVer: 2, version: 3 },
  from: peer,
  to: { ...learner, peerId: peerId(9) },
  message,
  startKey: utf8('a'),
  endKey: utf8('zz'),
  isTombstone: false,
}
export const envelopeFrom = (id: number): RaftEnvelope => ({ ...envelope, from: { ...peer, storeId: storeId(id) } })
export const appendEnvelope = (entries: number, dataBytes: number): RaftEnvelope => ({
  ...envelope,
  message: {
    ...message,
    entries: Array.from({ length: entries }, (unused, i) => ({
      term: term(7),
      index: logIndex(2 ** 45 + 1 + i),
      type: 0,
      data: bytes(dataBytes, i),
    })),
  },
})
export const envelopes: readonly RaftEnvelope[] = [
  envelope,
  appendEnvelope(3, 100),
  { ...appendEnvelope(1, 0), isTombstone: true, startKey: emptyBytes, endKey: emptyBytes },
  {
    ...envelope,
    message: { ...message, type: 17, reject: true, rejectHint: logIndex(11), context: utf8('ctx'), vote: peerId(3) },
  },
  {
    ...envelope,
    message: { ...message, entries: [{ term: term(6), index: logIndex(2 ** 45 + 1), type: 2, data: utf8('cc') }] },
  },
  {
    ...envelope,
    message: {
      ...message,
      type: 7,
      snapshot: {
        data: utf8('stream-7'),
        meta: {
          index: logIndex(90),
          term: term(4),
          confState: {
            voters: [peerId(1), peerId(2)],
            learners: [peerId(2 ** 50)],
            votersOutgoing: [peerId(1), peerId(3)],
            learnersNext: [peerId(3)],
            autoLeave: true,
          },
        },
      },
    },
  },
]

export const errors: readonly ServerError[] = [
  { kind: 'NotLeader', regionId: regionId(7), leader: peer },
  { kind: 'NotLeader', regionId: regionId(7), leader: undefined },
  { kind: 'RegionNotFound', regionId: regionId(top) },
  { kind: 'KeyNotInRegion', regionId: regionId(7), key: utf8('k'), startKey: utf8('a'), endKey: emptyBytes },
  { kind: 'EpochNotMatch', currentRegions: [region, wholeRegion] },
  { kind: 'EpochNotMatch', currentRegions: [] },
  { kind: 'ServerIsBusy', reason: 'too many proposals', backoffMs: 250 },
  { kind: 'StaleCommand' },
  { kind: 'StoreNotMatch', requestStoreId: storeId(1), actualStoreId: storeId(2) },
  { kind: 'RaftEntryTooLarge', regionId: regionId(7), entryBytes: 9_000_000, limitBytes: 8_388_608 },
  { kind: 'ReadIndexNotReady', regionId: regionId(7), reason: 'no entry of this term applied' },
  { kind: 'RegionNotInitialized', regionId: regionId(7) },
  { kind: 'MismatchPeerId', requestPeerId: 5, storePeerId: 6 },
  { kind: 'DiskFull', storeIds: [storeId(1), storeId(top)], reason: 'below the reserve' },
  { kind: 'DataIsNotReady', regionId: regionId(7), peerId: peerId(5), safeTs: ts(2n ** 60n) },
  { kind: 'MaxTimestampNotSynced' },
  { kind: 'ProposalInMergingMode', regionId: regionId(7) },
  { kind: 'RecoveryInProgress', regionId: regionId(7) },
  { kind: 'FlashbackInProgress', regionId: regionId(7), flashbackStartTs: ts(2n ** 60n) },
  { kind: 'FlashbackNotPrepared', regionId: regionId(7) },
  { kind: 'IsWitness', regionId: regionId(7) },
  { kind: 'BucketVersionNotMatch', version: 3, keys: [utf8('a'), utf8('b')] },
  { kind: 'Undetermined', reason: 'leadership was lost' },
  { kind: 'LimitExceeded', limit: 'keyBytesMax', actual: 9_000, max: 8_192 },
  { kind: 'InvalidArgument', reason: 'start is behind end' },
  { kind: 'ClusterIdMismatch', requested: '1', actual: '2' },
  { kind: 'DeadlineExceeded' },
  { kind: 'Unimplemented', what: 'frame kind 99' },
  { kind: 'OtherRegionError', reason: 'the region merges' },
  { kind: 'BelowSafePoint', safeTs: ts(2n ** 60n) },
  { kind: 'OtherFailure', reason: 'over the quota' },
  { kind: 'PermissionDenied', reason: 'AllocId is for store connections' },
]

const operators: readonly ReceivedOperator[] = [
  { kind: 'addLearner', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, peer: learner },
  { kind: 'promoteLearner', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, peer: learner },
  { kind: 'removePeer', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, peer },
  { kind: 'transferLeader', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, peer },
  { kind: 'splitRegion', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, keys: [utf8('g'), utf8('t')] },
  {
    kind: 'changePeers',
    regionId: regionId(1),
    epoch: { confVer: 1, version: 2 },
    peers: [learner, peer],
    isForced: true,
  },
  { kind: 'mergeRegion', regionId: regionId(1), epoch: { confVer: 1, version: 2 }, target: regionId(9) },
  { kind: 'other', regionId: regionId(1) },
]
const key = utf8('key-1')
const keys = [key, emptyBytes, bytes(300, 1)]
const range = { context, start: utf8('a'), end: emptyBytes }

const stats = {
  storeId: storeId(1),
  capacityBytes: 2 ** 50,
  availableBytes: 2 ** 49,
  usedBytes: 17,
  regionCount: 3,
  leaderCount: 2,
  isBusy: true,
  snapshotsReceiving: 4,
  snapshotsSending: 2,
  isDiskFull: true,
  reserveBytes: 2 ** 28,
  wallMs: 1_790_000_000_123.5,
  regionHeartbeatMs: 10_000,
  regionSplitBytes: 2 ** 28,
  regionSplitKeys: 2_560_000,
  hasV1Transactions: true,
  resolvedTs: ts(460_000_000_000_000_001n),
  heldBy: { key: utf8('k'), primary: utf8('p'), startTs: ts(1n) },
  load,
  traffic: { sequence: 3, ms: 5_000, rows: [7, 1, 100, 2, 300], exactRows: 1 },
  links: [{ storeId: storeId(2), rttMs: 70.5, sentBytes: 2 ** 40, receivedBytes: 9, savedBytes: 5, isConnected: true }],
  unstableStoreIds: [storeId(2)],
  stalledReplicas: [
    {
      regionId: regionId(4),
      appliedIndex: 7,
      commitIndex: 9,
      stalledMs: 31_000,
      reason: 'no file',
      advice: 'wait',
      source: 'replica',
    },
  ],
  stalledReplicaCount: 1,
  inconsistentReplicas: [{ regionId: regionId(9), storeId: storeId(2) }],
  keptLog: {
    bytes: 9,
    bytesMax: 10,
    indexBytes: 3,
    indexBytesMax: 4,
    behind: [{ storeId: storeId(2), regions: 5, entries: 6 }],
  },
  conditions: [{ kind: 'links-slow', detail: '900 ms' }],
}
const waterfall = { totalMs: 120.5, stages: [{ name: 'append', ms: 120.5 }], blocksRead: 2, versionsSkipped: 3 }

const event = { id: 2 ** 52, atMs: 1.7e12, level: 'warn', kind: 'a', storeId: storeId(7), node: 'h', text: 'é', by: '' }

export const requests: { readonly [N in RpcName]: readonly Requests[N][] } = {
  RawGet: [
    { context, key },
    { context: noContext, key: emptyBytes },
  ],
  RawPut: [
    { context, key, value: bytes(256, 3), ttlSeconds: 0 },
    { context, key, value: emptyBytes, ttlSeconds: 60 },
  ],
  RawDelete: [{ context, key }],
  RawBatchGet: [
    { context, keys: PackedKeys.of(keys), prefixWelcome: true },
    { context, keys: PackedKeys.of([]), prefixWelcome: false },
  ],
  RawBatchPut: [
    {
      context,
      pairs: [
        { key, value: bytes(40, 9), ttlSeconds: 5 },
        { key: emptyBytes, value: emptyBytes, ttlSeconds: 0 },
      ],
    },
  ],
  RawBatchDelete: [{ context, keys }],
  RawScan: [
    { ...range, rowsMax: 100, keysOnly: true, reverse: false },
    { ...range, rowsMax: 0, keysOnly: false, reverse: true },
  ],
  RawDeleteRange: [range],
  RawCas: [
    { context, key, expected: undefined, value: utf8('v'), ttlSeconds: 1 },
    { context, key, expected: emptyBytes, value: undefined, ttlSeconds: 0 },
  ],
  RawGetTtl: [{ context, key }],
  SplitRegion: [{ context, keys }],
  TransferLeader: [{ context, toStoreId: storeId(3) }],
  ListPeers: [
    { regionId: regionId(9) },
    { regionId: regionId(0), regionIds: [4, 9] },
    { regionId: regionId(0), suspectsMax: 128 },
  ],
  SnapshotBegin: [
    { regionId: regionId(7), envelope: envelopes[4]!, snapshotId: '7-90-1', totalBytes: 2 ** 40, isDelegated: true },
  ],
  DelegateSnapshot: [{ envelope: envelopes[4]!, snapshotId: '7-90-1', isFirst: true, hasLeisure: true }],
  SnapshotChunk: [{ snapshotId: '7-90-1', sequence: 3, rows: bytes(5_000, 5), crc32c: 0xffff_ffff }],
  SnapshotEnd: [{ snapshotId: '7-90-1', chunks: 4, crc32c: 1 }],
  WarmLog: [{ regionId: regionId(7), fromIndex: 90 }],
  ReportSynced: [{ incarnation: 2 ** 40, count: 90 }],
  GetLogNeeds: [{ regionIds: [regionId(7), regionId(9)] }],
  GetMembers: [{}],
  IsBootstrapped: [{}],
  Bootstrap: [
    { store, region },
    { store: bareStore, region: wholeRegion },
  ],
  AllocId: [{ count: 1_000 }],
  PutStore: [
    { store, force: false, incarnation: 77, previous: [1, 2 ** 52], position },
    { store: { ...store, state: 'offline' }, force: true, incarnation: 0, previous: [], position: undefined },
  ],
  GetStores: [{ allowsFollower: false }, { allowsFollower: true }, { allowsFollower: false, storeId: 7 }],
  ...scheduleRequests,
  PollOperators: [{}],
  StoreHeartbeat: [{ stats, incarnation: 77, tsoBoundMs: 1_790_000_000_123, position }],
  RegionHeartbeat: [
    {
      beats: [
        {
          region,
          leader: peer,
          term: 9,
          downPeers: [{ peer: learner, downSeconds: 61 }],
          pendingPeers: [learner, peer],
          approximateBytes: 1,
          approximateKeys: 2,
          isSizeUnknown: true,
          pendingProgress: 2 ** 40,
          unknownOperator: true,
          requestsPerSecond: 3_000,
        },
        {
          region: wholeRegion,
          leader: peer,
          term: 9,
          downPeers: [],
          pendingPeers: [],
          approximateBytes: 0,
          approximateKeys: 0,
          isSizeUnknown: false,
          pendingProgress: 0,
          unknownOperator: false,
          requestsPerSecond: 0,
        },
      ],
      led: undefined,
    },
    { beats: [], led: { storeId: storeId(7), count: 3, digest: 2 ** 32 - 1 } },
  ],
  AskSplit: [{ region, count: 2 }],
  ReportSplit: [{ regions: [region, wholeRegion], isAutomatic: true }],
  GetRegion: [{ key }],
  GetPreviousRegion: [{ key }],
  GetRegionById: [{ regionId: regionId(3) }],
  ScanRegions: [{ start: utf8('a'), end: emptyBytes, limit: 128 }],
  Tso: [{ count: 10 }],
  AddOperator: operators.map(operator => ({ operator })),
  GetHealth: [{}],
  JoinMember: [{ name: 'pd-2', token: 77, clientUrls: ['http://a:1'], peerUrls: [], isJoining: true }],
  AddMember: [{ name: 'pd-4' }],
  RemoveMember: [{ memberId: 2 ** 40 }],
  TransferPdLeader: [{ memberId: 7 }],
  AcquireTokens: [{ client: '7@10.0.0.1:4000', demands: [{ group: 'batch', wanted: 550.5, consumed: 0.475 }] }],
  SetLeaderPriority: [{ memberId: 7, priority: -5 }],
  GetRegistry: [{}],
  ListKeyspaces: [{ name: 'shop', startId: 7, limit: 10 }],
  ChangeKeyspace: [{ action: 'create', name: 'shop', id: 7, config: { a: 'b' }, deletedSettings: ['c'] }],
  SurveyKeyspaces: [{ ids: [1, 7], subject: 'sizes' }],
  RestoreRegistry: [{ registry: Uint8Array.of(1, 2), isCheck: true, renumbers: true, unnamedIds: [7], restoreRun: 7 }],
  MarkRestore: [{ record: '{}', revision: 1n << 60n }],
  CheckRestore: [{ restoreRun: 2 ** 47 }],
  DrainRestores: [{ context }],
  RestoreKeyspace: [{ action: 'begin', id: 7, restore: '{}', config: { tier: 'gold' } }],
  GetHistory: [{ keyspace: 7 }],
  SetGrants: [{ changes: [{ name: 'shop', keyspace: 7, access: 'read-only' }], despiteRoles: true }],
  CheckGrants: [{ names: ['shop', 'blog'], despiteRoles: true }],
  SyncRegistry: [{ revision: 2 ** 40 }, { revision: 0, recoveredMs: 1_800_000_000_000 }],
  SyncHeat: [{ untilMs: 1_800_000_000_000 }],
  SyncRegions: [
    { term: 0, sequence: 0, copyFrom: undefined },
    { term: 3, sequence: 9, copyFrom: new Uint8Array(0) },
  ],
  CheckRegion: [{ context, safePoint: ts(2n ** 60n) }],
  Configure: [{ changes: '{"split.qps-threshold":1}' }, { changes: '{}', encryption: '{"action":"status"}' }],
  CompactRange: [{ start: Uint8Array.of(1), end: Uint8Array.of(2), isPoll: true }],
  GetDigest: [
    { regionId: regionId(9), index: logIndex(77), outcome: { isComplete: true, differingStoreIds: [storeId(2)] } },
  ],
  ListSubscriptions: [{ subscriptionsMax: 50 }],
  GetEvents: [{ eventsMax: 50, withinMs: 1_000, kind: 'store', storeIds: [storeId(7)], node: 'h' }],
  ReportEvents: [{ events: [event], sentAtMs: 5, isBySender: true }],
  StoreVitals: [{ slowMax: 10, slowWithinMs: 60_000 }],
  SurveyReplicas: [{ afterRegionId: 0 }],
  Salvage: [
    {
      action: 'refound',
      regionId: regionId(9),
      lastIndex: 77,
      bounds: [new Uint8Array(0), Uint8Array.of(1)],
      version: 1_003,
    },
  ],
  ForwardHttp: [
    { method: 'POST', path: '/a', search: '?b=%FF', body: '{}', trust: 'loopback', cursor: 'c', sender: 'ops' },
  ],
  GreetMember: [{ peerUrls: ['http://a:1'], searchingStoreIds: [storeId(7)] }],
  ReplaceMember: [
    { name: 'pd-2', peerUrls: ['http://a:1', 'http://b:1'] },
    { name: 'x', peerUrls: [] },
  ],
  GetGcStatus: [{ isPoll: true }, { isPoll: false }],
  SetGcBarrier: [
    { owner: 'backup-7', ts: ts(2n ** 60n), reason: 'a backup', ttlMs: 60_000 },
    { owner: 'x', ts: ts(0n), reason: '', ttlMs: 0 },
  ],
  RaiseSafePoint: [
    { safePoint: ts(2n ** 60n), resetsAge: false },
    { safePoint: ts(0n), resetsAge: true },
  ],
  GetPlacement: [{}],
  SetPlacement: [{ rules: '{"group_id":"pd","id":"default","role":"voter","count":3}' }],
  CheckPlacement: [{}],
  SetStoreLabels: [{ storeId: storeId(7), labels: { zone: 'dc1', host: '' } }],
  SurveyStore: [
    { generation: 0, afterRegionId: 0 },
    { generation: 2 ** 52, afterRegionId: regionId(9) },
  ],
  Ping: [{ sentAtMs: 1234.5678 }],
  ...txnRequests,
  Query: queryRequests,
  ...bulkRequests,
  ...logBackupRequests,
}

const gcStatus = {
  safePoint: ts(2n ** 60n),
  lifeTimeMs: 600_000,
  now: ts(2n ** 60n + 9n),
  heldBy: 'backup-7: a backup',
  barriers: [{ owner: 'backup-7', ts: ts(2n ** 60n), reason: 'a backup', leftMs: 1_000, unmovedMs: 5 }],
}
const route = { region, leader: peer }
const routes = [route, { region: wholeRegion, leader: undefined }]
export const responses: { readonly [N in RpcName]: readonly Responses[N][] } = {
  RawGet: [
    { value: bytes(256, 1), waterfall: undefined },
    { value: emptyBytes, waterfall },
    { value: undefined, waterfall: undefined },
  ],
  RawPut: [{ waterfall: undefined }, { waterfall }],
  RawDelete: [{}],
  RawBatchGet: [
    { values: [key, undefined, emptyBytes], more: false },
    { values: [], more: true },
  ],
  RawBatchPut: [{}],
  RawBatchDelete: [{}],
  RawScan: [
    {
      rows: PackedRows.of([
        { key, value: bytes(90, 2) },
        { key: emptyBytes, value: emptyBytes },
      ]),
      more: true,
    },
    { rows: PackedRows.of([]), more: false },
  ],
  RawDeleteRange: [{}],
  RawCas: [
    { swapped: true, previous: undefined },
    { swapped: false, previous: emptyBytes },
  ],
  RawGetTtl: [{ ttlSeconds: undefined }, { ttlSeconds: 0 }, { ttlSeconds: 86_400 }],
  SplitRegion: [{ regions: [region] }],
  TransferLeader: [{}],
  ListPeers: [
    {
      isFiltered: true,
      peers: [
        {
          region,
          peerId: peerId(5),
          role: 'leader',
          leaderId: peerId(5),
          term: 8,
          committed: 20,
          applied: 19,
          firstIndex: 6,
          lastIndex: 21,
          leaseValid: true,
        },
      ],
    },
    { peers: [], isFiltered: false },
  ],
  SnapshotBegin: [{}],
  DelegateSnapshot: [{ isDone: true, sentBytes: 2 ** 40 }],
  SnapshotChunk: [{}],
  SnapshotEnd: [{}],
  WarmLog: [{}],
  ReportSynced: [
    { incarnation: 2 ** 40, count: 89, stores: [] },
    { incarnation: 0, count: 0, stores: [{ storeId: storeId(4), address: 'store-4:20160' }] },
  ],
  GetLogNeeds: [{ firstIndexes: [90, 0] }],
  GetMembers: [
    {
      clusterId: 2n ** 64n - 1n,
      members: [
        {
          name: 'pd-1',
          memberId: 1,
          clientUrls: ['127.0.0.1:2379', 'b'],
          peerUrls: [],
          isLeader: true,
          role: 'voter',
          leaderPriority: -3,
        },
      ],
      generation: 2 ** 52,
    },
    { clusterId: 0n, members: [], generation: 0 },
  ],
  IsBootstrapped: [{ bootstrapped: true }, { bootstrapped: false }],
  Bootstrap: [{ bootstrapped: true }],
  AllocId: [{ first: top }],
  PutStore: [{}],
  GetStores: [
    { stores: [store, bareStore], isPreparing: false },
    { stores: [store], silentMs: 4_000, isPreparing: true },
  ],
  StoreHeartbeat: [
    {
      stores: [],
      fullStoreIds: [storeId(2)],
      lowStoreIds: [storeId(2), storeId(3)],
      features: 2n ** 63n + 1n,
      tsoBoundMs: 1_790_000_000_123,
      safePoint: ts(2n ** 60n),
      pollMs: 100,
      position,
      hasV1Transactions: true,
      placementDigest: 2 ** 32 - 1,
      barredStoreIds: [storeId(3)],
      downStoreIds: [storeId(4)],
      keepsClosure: true,
      hostParents: ['zone', 'rack'],
      hasLogTask: true,
      hasEndedLogTask: true,
      sampledRowsMax: 76,
      tsoGapsMs: [1_790_000_000_123, 1_790_000_000_456],
      rewoundMs: 1_790_000_020_000,
      recoveredMs: 1_790_000_010_000,
      resourceControl: { isEnforced: true, background: [{ group: 'default', jobTypes: ['ddl', 'stats'] }] },
    },
  ],
  PollOperators: [{ operators, pollMs: 100 }],
  ...scheduleResponses,
  RegionHeartbeat: [{ operators, knowsAll: true }],
  AskSplit: [
    {
      ids: [
        { regionId: regionId(9), peerIds: [peerId(10), peerId(top)] },
        { regionId: regionId(1), peerIds: [] },
      ],
    },
  ],
  ReportSplit: [{}],
  GetRegion: [
    { route, heardStoreId: storeId(2), heardMsAgo: 1_500 },
    { route: undefined, heardStoreId: 0, heardMsAgo: 0 },
  ],
  GetPreviousRegion: [{ route: routes[1], heardStoreId: 0, heardMsAgo: 0 }],
  GetRegionById: [{ route, heardStoreId: storeId(2), heardMsAgo: 0 }],
  ScanRegions: [
    { routes, heardStoreIds: [storeId(2), storeId(7)], heardMsAgo: [0, 41_000] },
    { routes: [], heardStoreIds: [], heardMsAgo: [] },
  ],
  Tso: [{ physicalMs: 1_790_000_000_123, logical: 262_143, count: 10 }],
  AddOperator: [{}],
  GetHealth: [
    {
      regions: 3,
      withoutLeader: 1,
      withMissingReplicas: 2,
      withPendingReplicas: 0,
      withDownReplicas: 1,
      withExtraReplicas: 0,
      learners: 1,
      holes: 0,
      countedMsAgo: 120,
      problemCount: 101,
      problems: [
        { kind: 'region-without-leader', subject: 4, text: 'region 4 …', storeIds: [2] },
        { kind: 'plaintext', subject: 1, text: 'PD member a …', member: 'a' },
      ],
      stores: [
        { storeId: storeId(1), liveness: 'down', silentMs: 2e6, isLowSpace: true, clockAheadMs: -1_500.25, stats },
      ],
    },
  ],
  JoinMember: [
    { verdict: 'fresh', reason: '', name: 'pd-1', token: 2 ** 52, memberId: 0, members: [], founders: [] },
    {
      verdict: 'granted',
      reason: '',
      name: 'pd-1',
      token: 0,
      memberId: 2 ** 40,
      founders: [1, 2, 3],
      members: [
        {
          name: 'pd',
          memberId: 7,
          clientUrls: ['http://a:1'],
          peerUrls: ['http://a:2'],
          isLeader: true,
          role: undefined,
          leaderPriority: 0,
        },
      ],
    },
  ],
  ReplaceMember: [{ memberId: 2 ** 40 }],
  AddMember: [{ memberId: 2 ** 40 }],
  RemoveMember: [{}],
  TransferPdLeader: [{}],
  AcquireTokens: [{ grants: [{ group: 'batch', tokens: 62.5, trickleMs: 1_250, burst: 50 }] }],
  SetLeaderPriority: [{}],
  GetRegistry: [{ registry: Uint8Array.of(1, 2) }],
  RestoreRegistry: [{ warnings: ['one', 'two'], renumbered: 2 }],
  MarkRestore: [{ isStored: true, revision: 1n << 60n, isFenced: true }],
  CheckRestore: [{}],
  DrainRestores: [{}],
  RestoreKeyspace: [{ id: 7, ts: 9n }],
  GetHistory: [{ beganTs: 9n, pointTs: 7n, tokensFromTs: 11n }],
  SetGrants: [{ unconfirmed: [1, top] }],
  CheckGrants: [{}],
  SyncRegistry: [{}],
  ListKeyspaces: [{ keyspaces: [keyspace], nextId: 8 }],
  ChangeKeyspace: [{ keyspace, unconfirmedStoreIds: [3] }],
  SurveyKeyspaces: [{ sizes: [0, 2 ** 40], usedIds: [7], feeds: ['cdc'] }],
  SyncHeat: [{ column: undefined }, { column: Uint8Array.of(1, 2) }],
  SyncRegions: [{ term: 3, sequence: 9, behind: 2, copyFrom: Uint8Array.of(1), beats: [] }],
  CheckRegion: [
    { region, index: logIndex(77), replicas: [{ storeId: storeId(7), verdict: 'differs', detail: 'locks' }] },
  ],
  ListSubscriptions: [
    {
      count: 3,
      subscriptions: [
        {
          consumer: 'ticdc@10.0.0.7:5123',
          kind: 'feed',
          regionId: regionId(9),
          start: Uint8Array.of(1),
          end: Uint8Array.of(2),
          state: 'live',
          isPaused: true,
          resolvedTs: ts(1n << 60n),
          delayMs: 12.5,
          queuedBytes: 4_096,
        },
      ],
    },
  ],
  StoreVitals: [
    {
      storeId: storeId(7),
      uptimeMs: 9_000,
      slowThresholdMs: 100,
      feeds: { subscriptions: 2, delayMs: 1.5 },
      requests: [{ kind: 'RawPut', buckets: [0, 2, 1], count: 3, sumMs: 0.1, errors: 1 }],
      slow: [
        {
          kind: 'RawPut',
          msAgo: 5,
          regionId: regionId(9),
          key: Uint8Array.of(1),
          client: '10.0.0.1:5',
          outcome: 'ok',
          waterfall,
        },
      ],
    },
  ],
  Configure: [
    { values: '{}', online: 'a,b' },
    { values: '{}', online: '', encryption: '{}' },
  ],
  GetEvents: [{ count: 3, events: [event], isDurable: true }],
  ReportEvents: [{}],
  CompactRange: [{ pending: 3, failed: 1, diskBytes: 2 ** 40 }],
  GetDigest: [{ state: 'done', reason: '', parts: ['1 ab', '0 cd'] }],
  SurveyReplicas: [
    {
      storeId: storeId(7),
      replicas: [
        {
          region,
          peerId: peerId(3),
          lastTerm: 6,
          lastIndex: 77,
          hasTail: true,
          isLeader: false,
          isDamaged: true,
          mergesInto: regionId(9),
        },
      ],
    },
  ],
  Salvage: [{ regions: [region] }],
  ForwardHttp: [{ code: 200, contentType: 'text/plain', body: Uint8Array.of(1), cursor: 'c' }],
  GreetMember: [
    {
      memberId: 7,
      members: [],
      isRemoved: true,
      majorityRttMs: 2.5,
      isUnfit: true,
      degradation: 'slow',
      syncMs: 612.5,
      loopDelayMs: 3.25,
      recentRttMs: 700.5,
      machineNames: ['a', 'b'],
      conditions: [{ kind: 'a later kind', detail: '' }],
    },
  ],
  GetGcStatus: [gcStatus],
  SetGcBarrier: [{ ...gcStatus, barriers: [], heldBy: '' }],
  RaiseSafePoint: [gcStatus, { ...gcStatus, requestedAgeMs: 2 ** 40 }],
  GetPlacement: [{ rules: '[]' }],
  SetPlacement: [{}],
  CheckPlacement: [
    {
      regions: 3,
      holes: 1,
      countedMsAgo: 20,
      violations: [{ kind: 'region-placement', subject: 7, text: 'region 7: …' }],
      violationCount: 2_000,
    },
    { regions: 0, holes: 0, countedMsAgo: 0, violations: [], violationCount: 0 },
  ],
  SetStoreLabels: [{}],
  SurveyStore: [
    {
      clusterId: 2n ** 63n,
      store,
      incarnation: 2 ** 52,
      generation: 7,
      pdAnswers: ['a:1'],
      knownStores: [store, bareStore],
      idMax: top,
      timestampMs: 1_790_000_000_123,
      regions: [region, wholeRegion],
      more: true,
      features: 2n ** 63n,
      safePoint: ts(2n ** 60n),
      historySinceMs: 0,
      tsoGapsMs: [1, 2],
      rewoundMs: 3,
      recoveredMs: 2,
      hadLogTask: true,
      tsoBoundMs: 1_790_000_000_123,
    },
    {
      clusterId: 1n,
      store: bareStore,
      incarnation: 0,
      generation: 0,
      pdAnswers: [],
      knownStores: [],
      idMax: 0,
      timestampMs: 0,
      regions: [],
      more: false,
      features: 0n,
      safePoint: ts(0n),
      hadLogTask: false,
    },
  ],
  Ping: [{ sentAtMs: 0 }, { sentAtMs: 1, pdTime: ts(2n ** 60n), pdRoundTripMs: 0 }],
  ...txnResponses,
  Query: queryResponses,
  ...bulkResponses,
  ...logBackupResponses,
}
