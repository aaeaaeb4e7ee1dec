import { protocolVersion, type Hello } from './messages.js'

/** The oldest release whose nodes can run beside this one. */
export const floorRelease = '0.8.0'
/** The 32 feature bits of that release. Every node announces them, and refuses a node that lacks any. Bits are never reused. */
export const floor = 0x5_5694_78ff_15ffn
export const hasFloor = (bits = 0n): boolean => (bits & floor) === floor

/**
 * The features that the code checks for.
 *
 * Anything new that one node writes and another must read, such as a kind of Raft entry or a PD command, gets a bit here and is
 * written only once the feature is *enabled*. PD enables it, permanently, when every store and PD member has reported support
 * (pd/feature-survey.ts). In the next release the bit joins the floor, and its name and its checks are deleted.
 *
 * The first four are part of the floor. PD's old log entries depend on all of those but `incarnations`.
 */
export const features = {
  /** A node's Hello carries its incarnation number, and its proof covers that number. The Hello of a probe lacks it. */
  incarnations: 1n << 0n,
  /** PD stores that the cluster has had three nodes, and then keeps the voters of a region on different nodes. */
  nodes: 1n << 23n,
  /** Regions record where versions were ingested, in their log, their engine records and their Raft snapshots. */
  ingestHistory: 1n << 29n,
  /** PD stores the labels above `host`, which stores showed that it had three nodes, and nodes in maintenance or removal. */
  nodeState: 1n << 30n,
  /** A region's ingest history has the seals of the ranges that are being destroyed. */
  rangeSeals: 1n << 51n,
  /** A region's ingest history says when each ingest began, and which commit timestamps it has. */
  ingestBounds: 1n << 52n,
} as const satisfies Readonly<Record<string, bigint>>
export type Feature = keyof typeof features

export const ownFeatures: bigint = Object.values<bigint>(features).reduce((sum, bit) => sum | bit, floor)

export const hasFeature = (bits: bigint, feature: Feature): boolean => (bits & features[feature]) !== 0n

/** Formats feature bits for messages. Bits without a name are shown by number. */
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
