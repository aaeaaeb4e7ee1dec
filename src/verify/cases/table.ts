/**
 * What a case varies:
 * - `many`: five clients instead of one
 * - `unreliable`: messages are lost
 * - `crash`: all stores are killed after each round
 * - `partitions`: a new random partition about every election timeout
 * - `snapshots`: short logs
 * - `members`: replicas are added and removed
 * - `splits`: tiny regions
 */
export type Trait = 'many' | 'unreliable' | 'crash' | 'partitions' | 'snapshots' | 'members' | 'splits'

/** The cluster test cases of the TinyKV course, under their original names. Some have a script in scripts.ts; the rest run rounds.ts. */
export const cases = {
  Basic: [],
  Concurrent: ['many'],
  Unreliable: ['many', 'unreliable'],
  OnePartition: [],
  ManyPartitionsOneClient: ['partitions'],
  ManyPartitionsManyClients: ['many', 'partitions'],

  PersistOneClient: ['crash'],
  PersistConcurrent: ['many', 'crash'],
  PersistConcurrentUnreliable: ['many', 'crash', 'unreliable'],
  PersistPartition: ['many', 'crash', 'partitions'],
  PersistPartitionUnreliable: ['many', 'crash', 'partitions', 'unreliable'],

  OneSnapshot: ['snapshots'],
  SnapshotRecover: ['snapshots', 'crash'],
  SnapshotRecoverManyClients: ['snapshots', 'many', 'crash'],
  SnapshotUnreliable: ['snapshots', 'many', 'unreliable'],
  SnapshotUnreliableRecover: ['snapshots', 'many', 'unreliable', 'crash'],
  SnapshotUnreliableRecoverConcurrentPartition: ['snapshots', 'many', 'unreliable', 'crash', 'partitions'],

  TransferLeader: [],
  BasicConfChange: [],
  ConfChangeRemoveLeader: [],
  ConfChangeRecover: ['members', 'crash'],
  ConfChangeRecoverManyClients: ['members', 'many', 'crash'],
  ConfChangeUnreliable: ['members', 'many', 'unreliable'],
  ConfChangeUnreliableRecover: ['members', 'many', 'unreliable', 'crash'],
  ConfChangeSnapshotUnreliableRecover: ['members', 'snapshots', 'many', 'unreliable', 'crash'],
  ConfChangeSnapshotUnreliableRecoverConcurrentPartition: [
    'members',
    'snapshots',
    'many',
    'unreliable',
    'crash',
    'partitions',
  ],

  OneSplit: ['splits'],
  SplitRecover: ['splits', 'crash'],
  SplitRecoverManyClients: ['splits', 'many', 'crash'],
  SplitUnreliable: ['splits', 'many', 'unreliable'],
  SplitUnreliableRecover: ['splits', 'many', 'unreliable', 'crash'],
  SplitConfChangeSnapshotUnreliableRecover: ['splits', 'members', 'snapshots', 'many', 'unreliable', 'crash'],
  SplitConfChangeSnapshotUnreliableRecoverConcurrentPartition: [
    'splits',
    'members',
    'snapshots',
    'many',
    'unreliable',
    'crash',
    'partitions',
  ],
} satisfies Record<string, readonly Trait[]>

export type CaseName = keyof typeof cases
export const caseNames = Object.keys(cases) as CaseName[]
export const has = (name: CaseName, trait: Trait): boolean => cases[name].some(one => one === trait)

/** Every store starts with a replica of the first region. */
export const storeCount = 5
/** The number of entries that a log keeps in cases with `snapshots`. */
export const shortLogEntries = 10
