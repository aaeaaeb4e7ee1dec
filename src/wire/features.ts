import { protocolVersion } from './messages.js'
import type { Hello } from './messages.js'

/**
 * The features that this version supports beyond protocol version 1. Every Hello lists them all, and bits are never reused.
 *
 * Anything new that one node writes and another must read, such as a kind of Raft entry or a PD command, gets a bit here and is
 * written only once the feature is *enabled*. PD enables it, permanently, when every store and PD member has reported support
 * (pd/feature-survey.ts). A store checks with `supports('name')`, and PD checks its state.
 */
export const features = {
  /** A node's Hello carries its incarnation number, and its proof covers that number. */
  incarnations: 1n << 0n,
  /** PD members know the command that enables features. No other feature is enabled without this one. */
  clusterFeatures: 1n << 1n,
  /** Servers reassemble frames that are split over several messages, and reject large messages. */
  pieces: 1n << 2n,
  /** Several members of a region can change at once, through joint consensus. Older versions read only a change's first step. */
  jointMembers: 1n << 3n,
  /** PD stores a GC safe point and barriers, and Raft snapshots carry the sender's safe point. */
  gc: 1n << 4n,
  /** MVCC records hold inline values of up to 1 KiB instead of 255 bytes. */
  kilobyteValues: 1n << 5n,
  /** PD stores placement rules, and store labels that were set at run time. */
  placement: 1n << 7n,
  /** PD stores which schedulers run. Stores report their load and poll for operators. */
  scheduling: 1n << 12n,
  /** PD stores the settings, store weights and pause deadlines that were set at run time. */
  tuning: 1n << 16n,
  /** PD records its leaderships, and stores remember the last one that they saw. This exposes a PD restored from an old copy. */
  pdEpochs: 1n << 17n,
  /** Regions can be merged. */
  merge: 1n << 6n,
  /** PD members can be added and removed. Older versions can only replace one. */
  pdMembers: 1n << 8n,
  /** Replicas can compare their rows at an entry of their log. */
  consistencyCheck: 1n << 10n,
  /** Region boundaries may lie among TiDB's unprefixed keys, which start with `m` or `t`. */
  tidbBoundaries: 1n << 18n,
  /** PD's Raft group holds the etcd key-value store, with its revisions and leases. */
  etcd: 1n << 19n,
  /** A TTL in a Raft entry may count from the start of the current second (rawkv/codec.ts). */
  ttlRoundsDown: 1n << 20n,
  /** PD stores the leader priorities of its members. */
  leaderPriority: 1n << 21n,
  /** A replica sends a Raft snapshot on behalf of its leader, and stores accept it. */
  delegatedSnapshots: 1n << 22n,
  /** PD stores that the cluster has had three nodes, and then keeps the voters of a region on different nodes. */
  nodes: 1n << 23n,
  /** Replicas stage files and ingest them at a Raft entry, and a follower can request a Raft snapshot. */
  sstIngest: 1n << 27n,
  /** An ingest entry carries the leader's GC safe point, at which every replica first collects the ingested keys. */
  ingestSafePoint: 1n << 28n,
  /** Regions record where versions were ingested, in their log, their engine records and their Raft snapshots. */
  ingestHistory: 1n << 29n,
  /** PD stores the labels above `host`, which stores showed that it had three nodes, and nodes in maintenance or removal. */
  nodeState: 1n << 30n,
  /** Stores replay logged versions, and a region records in its ingest history that its GC is paused meanwhile. */
  logReplay: 1n << 34n,
  /** PD hands a log backup task to the stores, which record range destructions for it. */
  logBackup: 1n << 36n,
  /** PD stores the cluster's event history. */
  events: 1n << 39n,
  /** PD stores the registry, such as the names of keyspaces, and stores enforce it. */
  registry: 1n << 41n,
  /** A store responds to lease heartbeats. They store nothing, so stores read this bit from each other's Hello, and PD never enables it. */
  storeLeases: 1n << 42n,
  /** A continuous backup logs the registry. A restore may renumber unused keyspaces, and stores know the history that it begins. */
  registryLog: 1n << 44n,
  /** PD numbers the checkpoints of a continuous backup, and stores write each file of its log once. */
  writeOnceLog: 1n << 46n,
  /** A region's ingest history raises the floors of guarded locks. PD enables it once a keyspace has had a read-write grant. */
  raisedFloors: 1n << 50n,
  /** A keyspace is restored closed. Stores move a backup's rows to another number, and refuse a command that was displaced. */
  keyspaceRestores: 1n << 48n,
} as const satisfies Readonly<Record<string, bigint>>
export type Feature = keyof typeof features

/** The oldest release whose nodes can run beside this one, and its bits. Every node announces them, and refuses a node that lacks any. */
export const floorRelease = '0.8.0'
export const floor: bigint = Object.values<bigint>(features).reduce((sum, bit) => sum | bit, 0n)
export const hasFloor = (bits = 0n): boolean => (bits & floor) === floor

export const ownFeatures: bigint = floor

/** The features that PD enables only when they are first used. Until then, they do not prevent a rollback. */
export const onDemandFeatures: bigint =
  features.raisedFloors |
  features.registry |
  features.storeLeases |
  features.registryLog |
  features.writeOnceLog |
  features.keyspaceRestores

export const hasFeature = (bits: bigint, feature: Feature): boolean => (bits & features[feature]) !== 0n

/** Formats feature bits for messages. Bits that only newer versions know are shown by number. */
export function describeFeatures(bits: bigint): string {
  const names: string[] = []
  for (let at = 0, rest = bits; rest !== 0n; at++, rest >>= 1n) {
    if ((rest & 1n) === 0n) continue
    names.push(Object.entries(features).find(([, bit]) => bit === 1n << BigInt(at))?.[0] ?? `number ${at}`)
  }
  return names.join(', ')
}

export const versionsOf = (hello: Hello): { readonly lowest: number; readonly highest: number } => {
  const { protocolVersion: lowest, protocolVersionMax } = hello
  return { lowest, highest: Math.max(lowest, protocolVersionMax ?? lowest) }
}

/** The range of protocol versions that this program supports. */
export const spoken = { protocolVersion, protocolVersionMax: protocolVersion } as const

/** @returns the highest protocol version that both sides support, or undefined if there is none */
export function commonVersion(left: Hello, right: Hello): number | undefined {
  const one = versionsOf(left)
  const other = versionsOf(right)
  const version = Math.min(one.highest, other.highest)
  return version >= Math.max(one.lowest, other.lowest) ? version : undefined
}
