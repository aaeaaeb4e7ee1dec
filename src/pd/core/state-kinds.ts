/**
 * Every kind of state that PD holds, and what a backup, a restore to a point and `karst ctl recover-pd` do with it. A new property of
 * ClusterState or a new table of the registry does not compile until `kindsOfPart` has it. test/pd/state-kinds.test.ts tries each row on a
 * cluster, and docs/reference/pd-state.md prints the table.
 */
import type { RegistryTable } from '../../meta/registry.js'
import type { ClusterState } from './cluster-state.js'

export interface StateKind {
  readonly name: string
  readonly isBackedUp: boolean
  /** `point` and `base`: the source's at that time. `target`: the target keeps its own. `advanced`: the target's moves forward. */
  readonly restore: 'point' | 'base' | 'target' | 'advanced'
  /** `setAgain`: it is lost, and the operator must set it again. `new`: the rebuilt PD has its own. */
  readonly rebuild: 'kept' | 'advanced' | 'new' | 'lost' | 'setAgain'
}

const ofTarget = { isBackedUp: false, restore: 'target' } as const
const ofBase = { isBackedUp: true, restore: 'base' } as const
const ofPoint = { isBackedUp: true, restore: 'point' } as const
const advanced = { isBackedUp: false, restore: 'advanced' } as const

export const stateKinds = {
  clusterId: { name: "the cluster's id", ...ofTarget, rebuild: 'kept' },
  features: { name: 'enabled features', ...ofTarget, rebuild: 'kept' },
  ids: { name: 'allocated ids', ...ofTarget, rebuild: 'advanced' },
  timestamps: { name: 'timestamps', ...advanced, rebuild: 'advanced' },
  members: { name: 'PD members and their priorities', ...ofTarget, rebuild: 'new' },
  stores: { name: 'stores and regions', ...ofTarget, rebuild: 'kept' },
  placement: { name: 'placement rules', ...ofBase, rebuild: 'setAgain' },
  labels: { name: 'labels given by ctl', ...ofTarget, rebuild: 'setAgain' },
  scheduling: { name: 'schedulers and store limits', ...ofTarget, rebuild: 'setAgain' },
  settings: { name: 'settings changed online', ...ofTarget, rebuild: 'setAgain' },
  nodes: { name: 'maintenance and removal of nodes', ...ofTarget, rebuild: 'setAgain' },
  safePoint: { name: 'the GC safe point', ...advanced, rebuild: 'kept' },
  barriers: { name: 'barriers against garbage collection', ...ofTarget, rebuild: 'setAgain' },
  keyspaces: { name: 'names and states of keyspaces', ...ofPoint, rebuild: 'kept' },
  grants: { name: 'grants', ...ofPoint, rebuild: 'setAgain' },
  guards: { name: 'since when tenants may write a keyspace', ...advanced, rebuild: 'kept' },
  histories: { name: 'identities of histories', ...advanced, rebuild: 'kept' },
  resourceGroups: { name: 'resource groups and their limits', ...ofBase, rebuild: 'setAgain' },
  etcdKeys: { name: 'region labels and other etcd keys', ...ofBase, rebuild: 'setAgain' },
  sessions: { name: "etcd leases, their keys, and TiDB's own keys", ...ofTarget, rebuild: 'lost' },
  logTask: { name: 'the log backup task', ...ofTarget, rebuild: 'lost' },
  events: { name: 'the event history', ...ofTarget, rebuild: 'lost' },
} as const satisfies Readonly<Record<string, StateKind>>
export type StateKindId = keyof typeof stateKinds

type Property = {
  [K in keyof ClusterState]: ClusterState[K] extends (...args: never[]) => unknown ? never : K
}[keyof ClusterState]

/** A part without a kind is computed from others. */
export const kindsOfPart: Readonly<Record<Exclude<Property, 'registry'> | RegistryTable, readonly StateKindId[]>> = {
  clusterId: ['clusterId'],
  features: ['features'],
  historySinceMs: ['features'],
  idBound: ['ids'],
  tsoBoundMs: ['timestamps'],
  tsoResumeMs: ['timestamps'],
  generation: ['members'],
  members: ['members'],
  awaitedMembers: ['members'],
  retiredMembers: ['members'],
  isBootstrapped: ['stores'],
  firstRegion: ['stores'],
  epochs: ['stores'],
  incarnations: ['stores'],
  stores: ['stores', 'labels'],
  hostParents: ['settings'],
  nodes: ['nodes'],
  placement: ['placement'],
  scheduling: ['scheduling', 'settings', 'histories'],
  gc: ['safePoint', 'barriers'],
  etcd: ['resourceGroups', 'etcdKeys', 'sessions', 'logTask'],
  events: ['events'],
  changes: [],
  position: [],
  keyspaces: ['keyspaces'],
  grants: ['grants'],
  guards: ['guards'],
  histories: ['histories'],
  restores: ['histories'],
  closure: ['histories'],
  journal: ['logTask'],
}
