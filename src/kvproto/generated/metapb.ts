// Written by scripts/generate-protos.mjs.

export const StoreState = { Up: 0, Offline: 1, Tombstone: 2 } as const

export const NodeState = { Preparing: 0, Serving: 1, Removing: 2, Removed: 3 } as const

export const PeerRole = { Voter: 0, Learner: 1, IncomingVoter: 2, DemotingVoter: 3 } as const

export interface Cluster {
  readonly id: bigint
  readonly maxPeerCount: number
}

export interface StoreLabel {
  readonly key: string
  readonly value: string
}

export interface Store {
  readonly id: bigint
  readonly address: string
  readonly state: number
  readonly labels: readonly StoreLabel[]
  readonly version: string
  readonly peerAddress: string
  readonly statusAddress: string
  readonly startTimestamp: bigint
  readonly lastHeartbeat: bigint
  readonly nodeState: number
}

export interface RegionEpoch {
  readonly confVer: bigint
  readonly version: bigint
}

export interface Peer {
  readonly id: bigint
  readonly storeId: bigint
  readonly role: number
  readonly isWitness: boolean
}

export interface Region {
  readonly id: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly regionEpoch: RegionEpoch | undefined
  readonly peers: readonly Peer[]
}
