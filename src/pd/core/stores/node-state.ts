import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { storeId, type StoreId } from '../../../common/ids.js'
import { hostNameOf } from '../../../meta/host-name.js'
import { labelOf } from '../../../meta/labels.js'
import { defaultHostParents, groupByNode, nodeLabel } from '../../../meta/nodes.js'
import type { StoreMeta } from '../../../wire/messages.js'
import { Nodes, safeNodesMin, type NodeView } from './nodes.js'
import { evictionOf } from '../schedule/scheduler-names.js'
import { validateStore, type SchedulingChange, type SchedulingState } from '../schedule/scheduling-state.js'

/** All changes are idempotent. A node is identified by any of its stores. */
export type NodeChange =
  /** The leader derives the labels from its settings. They are replicated so that all members group the stores alike. */
  | { readonly kind: 'hostParents'; readonly labels: readonly string[] }
  | { readonly kind: 'beginMaintenance' | 'endMaintenance' | 'remove'; readonly storeId: StoreId }

const changeKinds = ['hostParents', 'beginMaintenance', 'endMaintenance', 'remove'] as const
const nodeIdOf = (store: StoreMeta): string => labelOf(store.labels, nodeLabel)
const idsOf = (node: NodeView): readonly StoreId[] => node.stores.map(store => store.storeId)

/**
 * The replicated facts about nodes. A node has no lasting identity, because labels and adoption regroup its stores. Each fact
 * is therefore recorded for stores, and extended to the stores that join them.
 */
export class NodeState {
  readonly #stores: Map<StoreId, StoreMeta>
  readonly #scheduling: SchedulingState
  #isEnabled = false
  #hostParents = defaultHostParents
  /**
   * The stores that were in service while the cluster seemed to have three nodes. It really had three if they are still on three
   * nodes, by their latest labels. Four plain stores that one node adopts are not.
   */
  readonly #witnesses = new Set<StoreId>()
  readonly #maintained = new Set<StoreId>()
  /** The stores whose `evict-leader` scheduler was added by maintenance, and ends with it. */
  readonly #evicted = new Set<StoreId>()
  /** The stores that are offline because their whole node is being removed. */
  readonly #removing = new Set<StoreId>()
  #nodes: Nodes | undefined
  /** Whether the cluster ever seemed to have three nodes, according to the log entries from before the feature `nodeState`. */
  legacyHadThree = false

  constructor(stores: Map<StoreId, StoreMeta>, scheduling: SchedulingState) {
    this.#stores = stores
    this.#scheduling = scheduling
  }

  get #sets(): readonly Set<StoreId>[] {
    return [this.#witnesses, this.#maintained, this.#evicted, this.#removing]
  }
  /** The labels above `host`; none until the feature is enabled. */
  get hostParents(): readonly string[] {
    return this.#isEnabled ? this.#hostParents : []
  }
  get nodes(): Nodes {
    return (this.#nodes ??= new Nodes(this.#stores.values(), {
      hostParents: this.hostParents,
      hadThree: this.legacyHadThree || this.#witnessedNodes() >= safeNodesMin,
      isMaintained: store => this.#maintained.has(store),
    }))
  }

  /** Called once the feature is enabled. The old flag does not say which stores set it, so all of them become witnesses. */
  enable(): void {
    if (this.legacyHadThree) for (const id of this.#stores.keys()) this.#witnesses.add(id)
    this.legacyHadThree = false
    this.#isEnabled = true
    this.#nodes = undefined
  }

  #witnessedNodes(): number {
    if (this.#witnesses.size === 0) return 0
    const witnesses = [...this.#witnesses].sort((left, right) => left - right).map(id => this.#stores.get(id)!)
    const live = [...this.#stores.values()].filter(store => store.state !== 'tombstone')
    const present = groupByNode(live, this.#hostParents).filter(node =>
      node.stores.some(store => this.#witnesses.has(store.storeId)),
    )
    const gone = groupByNode(witnesses, this.#hostParents).filter(node =>
      node.stores.every(store => store.state === 'tombstone'),
    )
    // A plain store that was removed can no longer be adopted, so only its address shows whether it had a host of its own.
    const isNode = ({ stores }: (typeof gone)[number]): boolean => stores.some(store => nodeIdOf(store) !== '')
    const hostsOf = (nodes: typeof gone): string[] => nodes.map(node => hostNameOf(node.stores[0]!.address))
    const counted = [...present, ...gone.filter(isNode)]
    const countedHosts = new Set(counted.flatMap(node => node.stores.map(store => hostNameOf(store.address))))
    return (
      counted.length + new Set(hostsOf(gone.filter(node => !isNode(node))).filter(host => !countedHosts.has(host))).size
    )
  }

  /**
   * Changes the stores or their grouping, and carries the recorded facts over to the new nodes.
   * @param recordsLegacy  the feature `nodes` is enabled
   */
  regroup(recordsLegacy: boolean, change: () => void): void {
    const before = this.#isEnabled ? this.nodes : undefined
    change()
    this.#nodes = undefined
    if (!this.#isEnabled) {
      if (recordsLegacy) this.legacyHadThree = this.nodes.keepsVotersApart
      return
    }
    for (const { storeId: id, state } of this.#stores.values()) {
      if (state !== 'offline') this.#removing.delete(id)
      if (state === 'tombstone') this.#forgetMaintenance(id)
    }
    const { all, hasIds, inService } = this.nodes
    for (const node of all) {
      if (before !== undefined) this.#recordEvictedNode(node, before)
      if (idsOf(node).some(id => this.#maintained.has(id)))
        this.#maintain(idsOf(node).filter(id => !this.#maintained.has(id)))
      if (hasIds && inService >= safeNodesMin)
        for (const store of node.stores) if (store.state === 'up') this.#witnesses.add(store.storeId)
    }
    this.#nodes = undefined
  }

  /** A node whose stores are all evicted counts as in maintenance. That is recorded when the node gains a store. */
  #recordEvictedNode(node: NodeView, before: Nodes): void {
    for (const old of new Set(idsOf(node).flatMap(id => before.of(id) ?? []))) {
      const hasGrown = idsOf(node).some(id => before.of(id) !== old)
      if (!hasGrown || old.hasMaintenanceRecord || !old.stores.some(nodeIdOf) || !this.#isAllEvicted(old)) continue
      for (const id of idsOf(old).filter(one => this.nodes.of(one) !== undefined))
        for (const set of [this.#maintained, this.#evicted]) set.add(id)
    }
  }

  /** Whether a new store must start offline. A new node with the same `host` label is a replacement, and need not. */
  isOnLeavingNode(store: StoreMeta): boolean {
    const siblings = [...this.#stores.values()].filter(
      one => one.state !== 'tombstone' && nodeIdOf(one) !== '' && nodeIdOf(one) === nodeIdOf(store),
    )
    return siblings.some(one => this.#removing.has(one.storeId)) && siblings.every(one => one.state === 'offline')
  }

  /** @returns why the change is refused, if it is */
  apply(change: NodeChange): string | undefined {
    if (change.kind === 'hostParents') {
      this.regroup(false, () => {
        this.#hostParents = change.labels
      })
      return undefined
    }
    const node = this.nodes.of(change.storeId)
    if (node === undefined) return validateStore(change.storeId, this.#stores)
    if (change.kind === 'beginMaintenance') return this.#beginMaintenance(node)
    if (change.kind === 'endMaintenance') this.#endMaintenance(node)
    else
      this.regroup(false, () => {
        for (const store of node.stores) {
          this.#stores.set(store.storeId, { ...store, state: 'offline' })
          this.#removing.add(store.storeId)
        }
      })
    return undefined
  }

  #isAllEvicted(node: NodeView): boolean {
    return idsOf(node).every(id => this.#scheduling.has(evictionOf(id)))
  }

  #beginMaintenance(node: NodeView): string | undefined {
    const granted = idsOf(node).find(id => this.#scheduling.has(`grant-leader-${id}`))
    if (granted !== undefined)
      return `${evictionOf(granted)} conflicts with grant-leader-${granted}; remove that scheduler first`
    this.#maintain(idsOf(node))
    this.#nodes = undefined
    return undefined
  }

  #maintain(ids: readonly StoreId[]): void {
    for (const id of ids) {
      const isNew = !this.#scheduling.has(evictionOf(id))
      const added = this.#scheduling.apply({ kind: 'add', name: evictionOf(id), start: '', end: '' }, this.#stores)
      this.#maintained.add(id)
      if (isNew && added.ok) this.#evicted.add(id)
    }
  }

  /** An eviction that was added separately stays, unless such evictions are all that the maintenance consists of. */
  #endMaintenance(node: NodeView): void {
    const own = idsOf(node).filter(id => this.#evicted.has(id))
    for (const id of own.length === 0 && this.#isAllEvicted(node) ? idsOf(node) : own)
      this.#scheduling.apply({ kind: 'remove', name: evictionOf(id) }, this.#stores)
    for (const id of idsOf(node)) this.#forgetMaintenance(id)
    this.#nodes = undefined
  }

  #forgetMaintenance(id: StoreId): void {
    this.#maintained.delete(id)
    this.#evicted.delete(id)
  }

  /** An eviction that an administrator adds is theirs. Removing a node's last one ends its maintenance. */
  onSchedulingChange(change: SchedulingChange): void {
    if (change.kind !== 'add' && change.kind !== 'remove') return
    const id = [...this.#maintained].find(one => evictionOf(one) === change.name)
    if (id === undefined) return
    this.#evicted.delete(id)
    const node = this.nodes.of(id)!
    if (!idsOf(node).some(one => this.#scheduling.has(evictionOf(one)))) this.#endMaintenance(node)
  }

  write(writer: ByteWriter): void {
    writeTexts(writer, this.#hostParents)
    for (const set of this.#sets) {
      writer.uint(set.size)
      for (const id of [...set].sort((left, right) => left - right)) writer.uint(id)
    }
  }

  read(reader: ByteReader): void {
    this.#hostParents = readTexts(reader)
    for (const set of this.#sets) for (let left = reader.uint(); left > 0; left--) set.add(storeId(reader.uint()))
  }
}

function writeTexts(writer: ByteWriter, texts: readonly string[]): void {
  writer.uint(texts.length)
  for (const text of texts) writer.text(text)
}
const readTexts = (reader: ByteReader): string[] => Array.from({ length: reader.uint() }, () => reader.text())

export function writeNodeChange(writer: ByteWriter, change: NodeChange): void {
  writer.u8(changeKinds.indexOf(change.kind))
  if (change.kind === 'hostParents') writeTexts(writer, change.labels)
  else writer.uint(change.storeId)
}

export function readNodeChange(reader: ByteReader): NodeChange {
  const kind = reader.choice(changeKinds)
  return kind === 'hostParents' ? { kind, labels: readTexts(reader) } : { kind, storeId: storeId(reader.uint()) }
}
