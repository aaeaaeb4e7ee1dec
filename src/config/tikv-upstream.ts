/** How a store reads TiKV's configuration file and flags. */
import { unusedTikvKeys } from './tikv-key-names.js'
import {
  kmsCredentials,
  logAliases,
  logTranslations,
  redactionTranslation,
  unless,
  zeroMeans,
  type FixedSetting,
  type Safeguard,
  type Translation,
  type Upstream,
} from './upstream.js'

const oneFolder: FixedSetting = {
  accepted: [''],
  advice:
    'karst keeps its Raft log in raft/ and its data in db/, both under storage.data-dir. ' +
    'Mount the other disk there, and remove this key',
}
const recoveryAdvice =
  'karst drops an incomplete tail of its log and refuses to start after any other damage. Remove this key'
const walRecovery: FixedSetting = {
  accepted: ['point-in-time', 'tolerate-corrupted-tail-records', 2, 0],
  advice: recoveryAdvice,
}
const createsData: FixedSetting = {
  accepted: [true],
  advice: 'a store always creates its data in an empty folder. Remove this key',
}
const zeroIsDefault = (raw: unknown): Translation | undefined =>
  /^0+(\.0+)? *[a-z]*$/i.test(String(raw)) ? 'default' : undefined
/** TiKV collects nothing if the ratio is infinite or has a minus sign, as -0 has too. */
const gcOff: Safeguard = {
  isRequested: raw => Object.is(raw, -0) || /^\s*(-|\+?inf)/i.test(String(raw)),
  advice:
    "it turns TiKV's GC off, but karst would go on deleting old versions. Set PD's gc.life-time to the time for which " +
    'they must be kept, at most 8760h, and remove this key',
}
const walArchive: Safeguard = {
  isRequested: raw => zeroIsDefault(raw) === undefined,
  advice: 'karst keeps no archive of its log. Use karst backup create --continuous, and remove this key',
}
export const shareOfMemory = (raw: unknown, memoryBytes: number): Translation | undefined => {
  const percent = typeof raw === 'string' ? Number(/^(\d+(?:\.\d+)?) *%$/.exec(raw)?.[1]) : Number.NaN
  return percent <= 100 ? { raw: Math.floor((memoryBytes * percent) / 100) } : undefined
}

export const tikvUpstream: Upstream = {
  name: 'TiKV',
  unused: {
    ...unusedTikvKeys,
    'security.encryption': 'enable-file-dictionary-log file-dictionary-rewrite-threshold',
  },
  fixed: {
    ...kmsCredentials,
    'security.cert-allowed-san': {
      accepted: [[]],
      advice: 'karst does not check this list. Use security.cert-allowed-cn',
    },
    'raftstore.sync-log': { accepted: [true], advice: 'karst always syncs its Raft log. Remove this key' },
    'storage.engine': { accepted: ['raft-kv'], advice: 'karst has one storage engine. Remove this key' },
    'raftstore.raftdb-path': oneFolder,
    'raft-engine.dir': oneFolder,
    'raft-engine.spill-dir': oneFolder,
    'rocksdb.wal-dir': oneFolder,
    'raftdb.wal-dir': oneFolder,
    'rocksdb.titan.dirname': oneFolder,
    'rocksdb.wal-recovery-mode': walRecovery,
    'raftdb.wal-recovery-mode': walRecovery,
    'raft-engine.recovery-mode': {
      accepted: ['tolerate-tail-corruption', 'tolerate-corrupted-tail-records'],
      advice: recoveryAdvice,
    },
    'rocksdb.create-if-missing': createsData,
    'raftdb.create-if-missing': createsData,
  },
  safeguards: {
    'gc.ratio-threshold': gcOff,
    'storage.gc-ratio-threshold': gcOff,
    'rocksdb.wal-ttl-seconds': walArchive,
    'rocksdb.wal-size-limit': walArchive,
    'raftdb.wal-ttl-seconds': walArchive,
    'raftdb.wal-size-limit': walArchive,
    'pessimistic-txn.pipelined': unless(
      true,
      'to replicate each lock before it is granted, set pessimistic-txn.in-memory = false, and remove this key',
    ),
    'panic-when-unexpected-key-or-data': unless(
      false,
      'a store fails the request that meets unexpected data, and keeps running. Remove this key',
    ),
  },
  aliases: { ...logAliases, 'server.snap-max-write-bytes-per-sec': 'server.snap-io-max-bytes-per-sec' },
  flags: {
    'pd-endpoints': 'pd.endpoints',
    'pd-endpoint': 'pd.endpoints',
    store: 'storage.data-dir',
    label: 'server.labels',
    log: 'log.level',
    A: 'server.addr',
    L: 'log.level',
    f: 'log.file.filename',
    s: 'storage.data-dir',
  },
  translations: {
    ...logTranslations,
    ...redactionTranslation,
    'server.snap-io-max-bytes-per-sec': zeroMeans('64GiB'),
    'cdc.min-ts-interval': zeroIsDefault,
    'cdc.sink-memory-quota': zeroIsDefault,
    'cdc.incremental-scan-concurrency': zeroIsDefault,
    'cdc.incremental-scan-concurrency-limit': zeroIsDefault,
    'cdc.incremental-scan-speed-limit': zeroMeans('1024GiB'),
    'split.qps-threshold': zeroMeans(100_000_000),
    'storage.block-cache.capacity': shareOfMemory,
    'memory-usage-limit': shareOfMemory,
  },
}
