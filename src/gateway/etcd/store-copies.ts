/**
 * A plain Put through `--grpc-addr` also writes a copy to the stores, where it survives the loss of PD. A rebuilt PD imports the copies
 * (migrations/import-keys.ts). A copy is the key's revision followed by its value.
 */
import { equalBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { readU64, writeU64 } from '../../common/keys/ts-codec.js'
import { spanOf, type EtcdMember, type PutRequest } from '../../pd/api.js'
import { etcdKeyBytesMax, type MetadataStore } from '../pd/metadata-store.js'

export interface CopyPorts {
  readonly env: Env
  /** This PD member's replica of the etcd store. */
  readonly etcd: EtcdMember
  readonly kept: MetadataStore
}

export const revisionBytes = 8
const valueBytesMax = 64 << 10
const sweepIntervalMs = 60_000

/** Whether a Put gets a copy. */
export const isPlainPut = ({ key, value, lease, prevKv, ignoreValue, ignoreLease }: PutRequest): boolean =>
  key.length <= etcdKeyBytesMax &&
  value.length <= valueBytesMax &&
  lease === 0n &&
  !prevKv &&
  !ignoreValue &&
  !ignoreLease

export function storedValue(revision: bigint, value: Uint8Array): Uint8Array {
  const stored = new Uint8Array(revisionBytes + value.length)
  writeU64(stored, 0, revision)
  stored.set(value, revisionBytes)
  return stored
}

const revisionOf = (stored?: Uint8Array): bigint =>
  stored === undefined || stored.length < revisionBytes ? 0n : readU64(stored, 0)

/** The value that the stores' copy of a key should have, according to this member's etcd replica. A leased key has no copy. */
function wantedCopy({ etcd }: CopyPorts, key: Uint8Array): Uint8Array | undefined {
  const kv = etcd.state.history.get(spanOf({ key, rangeEnd: new Uint8Array() }).start)
  return kv?.lease === 0n ? storedValue(kv.modRevision, kv.value) : undefined
}

/** Resolves once the copy is at least as new as `revision`, which this member has applied. */
export async function saveCopy(options: CopyPorts, key: Uint8Array, revision: bigint): Promise<void> {
  for (;;) {
    const stored = await options.kept.getEtcd(key)
    // The replica must be at least as new as the copy that it replaces.
    if (revisionOf(stored) > options.etcd.state.history.revision) await options.etcd.sync()
    if (revisionOf(stored) >= revision && revisionOf(stored) <= options.etcd.state.history.revision) return
    if (await options.kept.swapEtcd(key, stored, wantedCopy(options, key))) return
  }
}

/** Other calls also change and delete keys that have a copy. Those changes reach the copies within a minute, until the member stops. */
export function keepCopiesCurrent(options: CopyPorts): void {
  const { env, etcd } = options
  let sweptRevision = 0n
  let dueAtMs = env.clock.monotonicMs() + sweepIntervalMs
  etcd.subscribe(() => {
    const {
      isImported,
      history: { revision },
    } = etcd.state
    if (!isImported || etcd.isClosed || revision === sweptRevision || env.clock.monotonicMs() < dueAtMs) return
    dueAtMs = Infinity
    void sweep(options)
      .then(
        () => {
          sweptRevision = revision
        },
        (error: unknown) => {
          if (!etcd.isClosed) env.log('warn', 'etcd.copies-not-updated', { reason: String(error) })
        },
      )
      .finally(() => {
        dueAtMs = env.clock.monotonicMs() + sweepIntervalMs
      })
  })
}

async function sweep(options: CopyPorts): Promise<void> {
  for await (const { key, value: stored } of options.kept.scanEtcd()) {
    // A copy that is newer than this replica is left alone.
    if (revisionOf(stored) > options.etcd.state.history.revision) continue
    const wanted = wantedCopy(options, key)
    if (wanted === undefined || !equalBytes(wanted, stored)) await options.kept.swapEtcd(key, stored, wanted)
  }
}
