/** A store's `backup.*` settings. */
import { parseAllowed } from '../external/allowed-locations.js'
import { sizes } from './common-fields.js'
import type { Field, Rule } from './fields.js'
import type { ConfigValues } from './load.js'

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
    doc: "Use the AWS credential chain of the store's process for a request that has no S3 credentials. Otherwise it is refused.",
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
}

const fileKeys = ['ca-path', 'cacert-path', 'cert-path', 'key-path', 'cluster-secret-file'].map(
  name => `security.${name}`,
)

export const backupSettings = (values: ConfigValues): BackupSettings => ({
  allowedLocations: values.list('backup.allowed-locations'),
  usesNodeCredentials: values.boolean('backup.use-node-credentials'),
  bytesPerSecond: values.number('backup.max-bytes-per-sec'),
  fileBytes: values.number('backup.sst-max-size'),
  ownFiles: [...values.files, ...fileKeys.map(key => values.text(key))],
})
