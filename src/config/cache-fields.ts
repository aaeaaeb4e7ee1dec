/** A store's switches for the engine's caches. If a cache is suspected of a wrong result, an operator turns it off. */
import type { EngineCaches } from '../engine/engine-knobs.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

export const cacheFields: readonly Field[] = [
  {
    key: 'storage.block-cache.fill-on-flush',
    kind: 'boolean',
    default: false,
    doc:
      'Put the blocks that a flush writes into the block cache. That saves the first read of each block, but fills the cache with ' +
      'rows that may never be read, on followers too.',
  },
  {
    key: 'storage.row-cache',
    kind: 'boolean',
    default: true,
    doc: 'Cache single raw rows for gets. false: the block cache gets this memory.',
  },
  {
    key: 'storage.newest-versions-cache',
    kind: 'boolean',
    default: true,
    doc: "Cache each key's newest commit record for transactional gets and prewrites. false: the block cache gets this memory.",
  },
  {
    key: 'storage.live-locks-cache',
    kind: 'boolean',
    default: true,
    doc: 'Keep the set of locked keys in memory. false: every transactional read looks for locks in RocksDB.',
  },
  {
    key: 'storage.empty-ranges-cache',
    kind: 'boolean',
    default: true,
    doc: 'Remember key ranges in which scans found only deleted rows. false: every scan steps through them again.',
  },
  {
    key: 'storage.direct-scans',
    kind: 'boolean',
    default: true,
    doc: "Long push-down scans parse table files themselves. false: they use RocksDB's iterator, which is slower.",
  },
]

export const engineCaches = (values: ConfigValues): EngineCaches => ({
  rows: values.boolean('storage.row-cache'),
  newestVersions: values.boolean('storage.newest-versions-cache'),
  liveLocks: values.boolean('storage.live-locks-cache'),
  emptyRanges: values.boolean('storage.empty-ranges-cache'),
  directScans: values.boolean('storage.direct-scans'),
})
