/** A store's `cdc.*` settings, which configure its stream of committed changes. */
import { defaultStreamSettings as initial, type StreamSettings } from '../txn/stream/api.js'
import { sizes } from './common-fields.js'
import type { Field } from './fields.js'
import type { ConfigValues } from './load.js'

const { kib, mib, gib } = sizes

export const cdcFields: readonly Field[] = [
  {
    key: 'cdc.min-ts-interval',
    kind: 'duration',
    default: initial.resolvedIntervalMs,
    min: 1,
    max: 24 * 3_600_000,
    isLive: true,
    doc: 'Interval at which change feeds and log backups get a resolved timestamp for idle regions. Others advance within milliseconds.',
  },
  {
    key: 'cdc.sink-memory-quota',
    kind: 'size',
    default: initial.memoryBytes,
    min: mib,
    max: 1_024 * gib,
    isLive: true,
    doc: 'Memory for the changes that wait for slow consumers. Above it, the store drops them, and later reads them from the engine.',
  },
  {
    key: 'cdc.incremental-scan-concurrency',
    kind: 'integer',
    default: initial.scanConcurrency,
    min: 1,
    max: 10_000,
    isLive: true,
    doc: 'Number of subscriptions that read from the engine at a time, to catch up from their checkpoint.',
  },
  {
    key: 'cdc.incremental-scan-concurrency-limit',
    kind: 'integer',
    default: initial.scansMax,
    min: 1,
    max: 1_000_000_000,
    isLive: true,
    doc: 'Number of subscriptions that may be catching up or waiting for it. Further ones get server_is_busy.',
  },
  {
    key: 'cdc.incremental-scan-speed-limit',
    kind: 'size',
    default: initial.scanBytesPerSecond,
    min: kib,
    max: 1_024 * gib,
    isLive: true,
    doc: 'Bytes per second that all subscriptions together may read to catch up.',
  },
]

export type CdcSettings = Omit<StreamSettings, 'recordsDestructions'>

export const cdcSettings = (values: ConfigValues): CdcSettings => ({
  resolvedIntervalMs: values.number('cdc.min-ts-interval'),
  memoryBytes: values.number('cdc.sink-memory-quota'),
  scanConcurrency: values.number('cdc.incremental-scan-concurrency'),
  scansMax: values.number('cdc.incremental-scan-concurrency-limit'),
  scanBytesPerSecond: values.number('cdc.incremental-scan-speed-limit'),
})
