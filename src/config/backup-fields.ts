/** A store's `backup.*` and `log-backup.*` settings. */
import type { LogBackupSettings } from '../logbackup/store/api.js'
import { parseAllowed } from './allowed-locations.js'
import { sizes } from './common-fields.js'
import type { Field, Rule } from './fields.js'
import type { ConfigValues } from './load.js'

export const continuousFlushMsDefault = 2_000

export const backupFields: readonly Field[] = [
  {
    key: 'backup.allowed-locations',
    kind: 'list',
    default: [],
    doc:
      'Where backups and restores may write and read: absolute directories, s3://BUCKET/PREFIX on AWS, or ENDPOINT/BUCKET/PREFIX on ' +
      'another S3 server. Empty: anywhere, except in the data and configuration of nodes.',
  },
  {
    key: 'backup.use-node-credentials',
    kind: 'boolean',
    default: false,
    doc: "Use the AWS credential chain of the store's process for a request that has no S3 or KMS credentials. Otherwise it is refused.",
  },
  {
    key: 'backup.max-bytes-per-sec',
    kind: 'size',
    default: 128 * sizes.mib,
    min: sizes.mib,
    max: 64 * sizes.gib,
    mayBeZero: true,
    isLive: true,
    doc: 'Uncompressed bytes per second that all backups together may read on this store. 0: no limit.',
  },
  {
    key: 'backup.sst-max-size',
    kind: 'size',
    default: 32 * sizes.mib,
    min: sizes.kib,
    max: 512 * sizes.mib,
    isLive: true,
    doc: 'Uncompressed size at which a store ends a backup file. It builds two files at a time, in memory.',
  },
  {
    key: 'log-backup.enable',
    kind: 'boolean',
    default: true,
    doc: 'Take part in log backup. A task fails unless every store does.',
  },
  {
    key: 'log-backup.max-flush-interval',
    kind: 'duration',
    default: 180_000,
    min: 1_000,
    max: 3_600_000,
    isLive: true,
    doc: 'For `br log`: a store uploads its changes after four fifths of this time.',
  },
  {
    key: 'log-backup.continuous-flush-interval',
    kind: 'duration',
    default: continuousFlushMsDefault,
    min: 500,
    max: 300_000,
    isLive: true,
    doc: 'For `karst backup create --continuous`: how often a store uploads its changes, as two files. Use one value on all stores.',
  },
  {
    key: 'log-backup.file-size-limit',
    kind: 'size',
    default: 32 * sizes.mib,
    min: sizes.kib,
    max: sizes.gib,
    isLive: true,
    doc:
      'Uncompressed size at which a store uploads its changes early; at most 16 MiB for `karst backup`. ' +
      'A store keeps two such batches in memory, and none on its disk.',
  },
]

export const allowedLocationsRule: Rule = {
  keys: ['backup.allowed-locations'],
  check: values => {
    const at = values.list('backup.allowed-locations').findIndex(entry => parseAllowed(entry) === undefined)
    // Do not quote the entry in the error, because it may contain credentials.
    return at < 0
      ? undefined
      : `entry ${at + 1} of backup.allowed-locations is malformed: use an absolute directory, ` +
          's3://BUCKET/PREFIX or https://HOST/BUCKET/PREFIX, without credentials or a query'
  },
}

export interface BackupSettings {
  /** The allowed storage locations. Empty: any location. */
  readonly allowedLocations: readonly string[]
  readonly usesNodeCredentials: boolean
  /** The rate limit of backups; 0 for none. */
  readonly bytesPerSecond: number
  readonly fileBytes: number
  /** The configuration file, and the keys and secrets that it names. An unset one is empty. */
  readonly ownFiles: readonly string[]
  readonly log: LogBackupSettings
}

const fileKeys = [
  'ca-path',
  'cacert-path',
  'cert-path',
  'key-path',
  'cluster-secret-file',
  'encryption.master-key.path',
  'encryption.previous-master-key.path',
].map(name => `security.${name}`)

export const backupSettings = (values: ConfigValues): BackupSettings => ({
  allowedLocations: values.list('backup.allowed-locations'),
  usesNodeCredentials: values.boolean('backup.use-node-credentials'),
  bytesPerSecond: values.number('backup.max-bytes-per-sec'),
  fileBytes: values.number('backup.sst-max-size'),
  ownFiles: [...values.files, ...fileKeys.map(key => values.text(key))],
  log: {
    isEnabled: values.boolean('log-backup.enable'),
    maxFlushIntervalMs: values.number('log-backup.max-flush-interval'),
    continuousFlushIntervalMs: values.number('log-backup.continuous-flush-interval'),
    fileBytes: values.number('log-backup.file-size-limit'),
  },
})
