/** The compression of RocksDB's last level, which holds nine tenths of the data. */
import type { Compression, LastLevelCompression } from '../engine/table-layout.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

/** TiKV's names. Tables move between builds of RocksDB, so an algorithm that a build may lack stands for a similar one. */
const compressions: Readonly<Record<string, Compression>> = {
  zstd: 'zstd',
  lz4: 'lz4',
  no: 'no',
  'zstd-not-final': 'zstd',
  zlib: 'zstd',
  bzip2: 'zstd',
  lz4hc: 'lz4',
  snappy: 'lz4',
  disable: 'lz4',
}

const defaultKey = 'rocksdb.defaultcf.bottommost-level-compression'
const writeKey = 'rocksdb.writecf.bottommost-level-compression'

const fieldOf = (key: string, rows: string): Field => ({
  key,
  kind: 'choice',
  choices: Object.keys(compressions),
  default: 'zstd',
  ignoresCase: true,
  wasIgnored: true,
  doc:
    `Compression of ${rows} in the last level. lz4 takes more disk, and less CPU for uncached reads. ` +
    'zstd-not-final, zlib and bzip2 mean zstd; lz4hc, snappy and disable mean lz4.',
})

export const compressionFields: readonly Field[] = [
  fieldOf(defaultKey, 'raw rows and long values'),
  fieldOf(writeKey, 'commit records and short values'),
]

export const lastLevelCompression = (values: ConfigValues): LastLevelCompression => ({
  default: compressions[values.text(defaultKey)]!,
  write: compressions[values.text(writeKey)]!,
})
