import { protocolVersion } from './messages.js'
import type { Hello } from './messages.js'

/**
 * What this program understands beyond protocol version 1. Bits are never given away twice. Every Hello tells them all.
 *
 * What one node writes and another has to read (a raft entry of a new kind, a new command of PD) gets a bit here and is written
 * only while the feature is *on*: PD turns it on when every store and every member of PD has said that it knows it, and for
 * ever (pd/feature-survey.ts). A store asks `supports('name')`, PD its state.
 */
export const features = {
  /** Hellos of nodes tell which life of theirs speaks, and their proofs cover it. */
  incarnations: 1n << 0n,
  /** PD's members know the command that turns features on. None of the others is on without it. */
  clusterFeatures: 1n << 1n,
  /** A server puts frames together that come in several messages, and takes no large ones. */
  pieces: 1n << 2n,
  /** Members of a region change several at a time, by way of a joint configuration; before, only the first of a change was read. */
  jointMembers: 1n << 3n,
  /** PD keeps a safe point and barriers; stores tell in their raft snapshots up to where versions may be gone. */
  gc: 1n << 4n,
  /** Records of transactions carry values of up to a kilobyte; before, up to 255 bytes. */
  kilobyteValues: 1n << 5n,
  /** PD keeps placement rules, and labels that people gave to stores at run time. */
  placement: 1n << 7n,
  /** PD keeps which schedulers run; stores tell their load and poll for operators. */
  scheduling: 1n << 12n,
  /** PD keeps settings, weights of stores and ends of pauses that were set at run time. */
  tuning: 1n << 16n,
  /** PD records its leaderships, and stores remember the last one that they saw. This exposes a PD restored from an old copy. */
  pdEpochs: 1n << 17n,
  /** Regions become part of their neighbours. */
  merge: 1n << 6n,
  /** Members are added to PD and removed from it; before, one could only take the place of another. */
  pdMembers: 1n << 8n,
  /** Replicas compare their rows at an entry of their log. */
  consistencyCheck: 1n << 10n,
  /** Region boundaries may lie among TiDB's unprefixed keys, which start with `m` or `t`. */
  tidbBoundaries: 1n << 18n,
  /** PD's Raft group holds the etcd key-value store, with its revisions and leases. */
  etcd: 1n << 19n,
} as const satisfies Readonly<Record<string, bigint>>
export type Feature = keyof typeof features

export const ownFeatures: bigint = Object.values<bigint>(features).reduce((sum, bit) => sum | bit, 0n)

export const hasFeature = (bits: bigint, feature: Feature): boolean => (bits & features[feature]) !== 0n

/** For people. Bits of later versions have no name here. */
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

/** Versions that this program speaks. */
export const spoken = { protocolVersion, protocolVersionMax: protocolVersion } as const

/** @returns the version two speak with each other, or undefined when they have none in common */
export function commonVersion(left: Hello, right: Hello): number | undefined {
  const one = versionsOf(left)
  const other = versionsOf(right)
  const version = Math.min(one.highest, other.highest)
  return version >= Math.max(one.lowest, other.lowest) ? version : undefined
}
