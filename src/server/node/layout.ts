/** A node's stores as recorded: opening the record, adopting stores, and changing their number. It starts no process. */
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { Env } from '../../common/env.js'
import { defaultHostLabel } from '../../common/nodes.js'
import { grpcAddressLabel, standardAddressLabel } from '../../gateway/store-labels.js'
import type { ConfigValues } from '../config/load.js'
import { dataDirsKey } from '../config/node-schema.js'
import { StartupError } from '../process/startup-error.js'
import { advertisedAddress, assignAddresses, basesOf, portFinder } from './addresses.js'
import { adopt } from './adoption.js'
import { DataDirs, randomId } from './data-dirs.js'
import type { Place } from './data-dirs.js'
import type { Cluster, NodePd } from './node-pd.js'
import { noListeners, slotName, withoutStore, withStore } from './record.js'
import type { NodeRecord, StoreRecord } from './record.js'
import { planResize } from './resize.js'
import { checkStoreFolder, deleteStoreFolder, identityIn, isMissing, missingText } from './store-folder.js'

export interface LayoutOptions {
  readonly values: ConfigValues
  readonly pd: Pick<NodePd, 'cluster' | 'peek' | 'addresses'>
  readonly log: Env['log']
  readonly failpoint?: ((name: string) => void) | undefined
}

function newRecord(): NodeRecord {
  const nodeId = randomId()
  const labels = { host: defaultHostLabel(hostname(), nodeId) }
  return { nodeId, clusterId: '', nextNumber: 1, disks: {}, labels, bases: {}, statusAddress: '', stores: [] }
}

export const removedError = (): StartupError =>
  new StartupError(
    'storeTombstone',
    'all stores of this node were removed from the ' +
      'cluster. To join again, start the node with empty data directories.',
  )

export class Layout {
  readonly #options: LayoutOptions
  readonly #dirs: DataDirs
  /** Recorded stores that cannot run: offline ones without a folder, and tombstones whose folder is still needed. */
  readonly #unusable = new Set<number>()
  #saved = ''
  record = newRecord()

  constructor(options: LayoutOptions) {
    this.#options = options
    this.#dirs = new DataDirs(options.values.list(dataDirsKey))
  }

  /** True until the node has its first store. */
  get isNew(): boolean {
    return this.record.nextNumber === 1
  }
  get diskCount(): number {
    return Object.keys(this.#dirs.disks).length
  }
  /** The stores that should run. */
  get usable(): readonly StoreRecord[] {
    return this.record.stores.filter(({ number, state }) => !this.#unusable.has(number) && state !== 'released')
  }

  folderOf(store: StoreRecord): string {
    return this.#dirs.pathOf(store) ?? join(this.record.disks[store.disk] ?? '?', store.folder)
  }

  /** Locks and checks the directories, and assigns addresses. It writes no record; `save` does. @throws StartupError */
  async open(): Promise<void> {
    const { values } = this.#options
    const recorded = this.#dirs.claimRecorded()
    this.record = recorded ?? this.record
    this.#saved = JSON.stringify(recorded)
    await this.#checkFolders()
    if (!this.isNew && this.usable.length === 0) throw removedError()
    const existing = this.#dirs.claimNew()
    if (existing.length > 0) await this.#adopt(existing)
    this.record = await assignAddresses(this.record, basesOf(values, this.record.bases), portFinder())
  }

  close(): void {
    this.#dirs.close()
  }

  async #checkFolders(): Promise<void> {
    const missing: StoreRecord[] = []
    for (const store of this.usable) {
      const folder = this.#dirs.pathOf(store)
      if (folder === undefined || isMissing(folder, store.storeId)) missing.push(store)
      else this.#identify(store, folder)
    }
    // A store whose folder is missing may be skipped only if PD has it offline, because only an operator takes a store offline.
    const cluster = missing.length > 0 ? await this.#options.pd.peek() : undefined
    const stateOf = ({ storeId }: StoreRecord): string | undefined =>
      cluster?.clusterId === this.record.clusterId
        ? cluster.stores.find(store => store.storeId === storeId)?.state
        : undefined
    const needed = missing.filter(store => stateOf(store) !== 'offline' && stateOf(store) !== 'tombstone')
    if (needed.length > 0) {
      throw new StartupError(
        'dataDirMissing',
        needed.map(store => missingText(this.folderOf(store), store.storeId)).join('\n'),
      )
    }
    for (const store of missing) {
      this.#options.log('warn', 'node.store-missing', {
        store: store.storeId,
        folder: this.folderOf(store),
        stateInPd: stateOf(store),
      })
      if (stateOf(store) === 'tombstone') this.record = withoutStore(this.record, store.number)
      else this.#unusable.add(store.number)
    }
  }

  /**
   * Reads missing store ids from the folders, because the node may have crashed after a store got its id. A damaged STORE.json fails only
   * that store, when it starts.
   */
  #identify(store: StoreRecord, folder: string): void {
    try {
      checkStoreFolder(folder, store.storeId)
      const identity = identityIn(folder)
      if (store.storeId !== 0 || identity === undefined) return
      this.record = {
        ...withStore(this.record, store.number, { storeId: identity.storeId }),
        clusterId: identity.clusterId,
      }
    } catch (error) {
      if (!(error instanceof StartupError) || error.code !== 'dataDirDamaged') throw error
    }
  }

  async #adopt(places: readonly Place[]): Promise<void> {
    const { values, pd, log } = this.#options
    const cluster = await this.#cluster()
    const known = new Map(this.record.stores.map(store => [store.storeId, this.folderOf(store)]))
    const adopted = places.flatMap(place => {
      const folder = this.#dirs.pathOf(place)!
      const { storeId, clusterId } = identityIn(folder)!
      if (clusterId !== cluster.clusterId) {
        throw new StartupError(
          'clusterMismatch',
          `${folder} holds store ${storeId} of cluster ${clusterId}, but PD at ${pd.addresses} is ` +
            `of cluster ${cluster.clusterId}. Check --pd and --data-dir.`,
        )
      }
      const twin = known.get(storeId)
      if (twin !== undefined) {
        throw new StartupError('dataDirForeign', `${folder} and ${twin} both hold store ${storeId}: move the copy away`)
      }
      known.set(storeId, folder)
      const meta = cluster.stores.find(store => store.storeId === storeId)
      if (meta === undefined) {
        throw new StartupError(
          'storeRefused',
          `PD does not know store ${storeId} in ${folder}. Start it once with \`karst store\`.`,
        )
      }
      const isRemoved = meta.state === 'tombstone'
      log(isRemoved ? 'warn' : 'info', isRemoved ? 'node.store-removed' : 'node.adopts', {
        store: storeId,
        folder,
        addr: meta.address,
      })
      return isRemoved ? [] : [{ ...place, meta }]
    })
    if (adopted.length > 0) this.record = { ...adopt(this.record, adopted, values), clusterId: cluster.clusterId }
    else if (this.isNew) throw removedError()
  }

  async #cluster(): Promise<Cluster> {
    const { pd } = this.#options
    const cluster = await pd.cluster()
    if (this.record.clusterId === '' || this.record.clusterId === cluster.clusterId) return cluster
    throw new StartupError(
      'clusterMismatch',
      `this node is of cluster ${this.record.clusterId}, but PD at ${pd.addresses} is of cluster ` +
        `${cluster.clusterId}. Check --pd and --data-dir.`,
    )
  }

  /** Makes a record durable, and then current. @throws StartupError */
  save(record = this.record): void {
    const used = Object.entries(record.disks).filter(([disk]) => record.stores.some(store => store.disk === disk))
    const next = { ...record, disks: { ...Object.fromEntries(used), ...this.#dirs.disks } }
    const failures = JSON.stringify(next) === this.#saved ? [] : this.#dirs.save(next)
    for (const reason of failures) this.#options.log('warn', 'node.record-not-saved', { reason })
    this.#saved = JSON.stringify((this.record = next))
  }

  /** Updates the record with facts that the next start could find out again. They take effect even if no disk can be written. */
  note(record: NodeRecord): void {
    try {
      this.save((this.record = record))
    } catch (error) {
      this.#options.log('warn', 'node.record-not-saved', { reason: (error as Error).message })
    }
  }

  /** Takes a tombstone out of service. It stays in the record until `delete`. */
  retire(number: number): void {
    this.#unusable.add(number)
    this.note(withStore(this.record, number, { state: 'draining' }))
  }

  /**
   * Records a new count. Call it only after the existing stores have registered, which shows that the directories are no copy of a
   * running node's. Calls must not overlap.
   * @throws StartupError, in which case the count is unchanged
   */
  async resize(count: number): Promise<void> {
    const plan = (): ReturnType<typeof planResize> => planResize(this.usable, count, Object.keys(this.#dirs.disks))
    const cluster = plan().added.length > 0 ? await this.#cluster() : undefined
    const { states, added } = plan()
    const stores = cluster === undefined ? [] : await this.#create(added, cluster)
    let { record } = this
    for (const [number, state] of states) record = withStore(record, number, { state })
    const nextNumber = Math.max(record.nextNumber, ...stores.map(store => store.number + 1))
    this.save({
      ...record,
      nextNumber,
      stores: [...record.stores, ...stores],
      clusterId: cluster?.clusterId ?? record.clusterId,
    })
    this.#options.failpoint?.('node.after-record')
  }

  /**
   * Creates new stores. Every directory gets a record before any store is recorded, so a recorded store without a folder has always lost
   * it.
   */
  async #create(disks: readonly string[], cluster: Cluster): Promise<readonly StoreRecord[]> {
    let number = this.record.nextNumber - 1
    const planned = disks.map((disk): StoreRecord => {
      do number++
      while (this.#dirs.isOccupied({ disk, folder: slotName(number) }))
      return { number, disk, folder: slotName(number), storeId: 0, state: 'active', listeners: noListeners, labels: {} }
    })
    const others = cluster.stores.filter(store => store.state !== 'tombstone')
    const reserved = others.flatMap(({ address, statusAddress, labels }) => [
      address,
      statusAddress,
      labels[grpcAddressLabel] ?? '',
      labels[standardAddressLabel] ?? '',
    ])
    const { bases, stores: existing } = this.record
    const all = await assignAddresses(
      { ...this.record, stores: [...existing, ...planned] },
      bases,
      portFinder(reserved),
      !this.isNew,
    )
    const stores = all.stores.slice(existing.length)
    const owner = others.find(
      other => other.state === 'up' && stores.some(store => advertisedAddress(store, bases) === other.address),
    )
    if (owner !== undefined) {
      throw new StartupError(
        'dataDirMissing',
        `address ${owner.address} belongs to store ${owner.storeId}, whose data is not in ` +
          `${Object.values(this.#dirs.disks).join(' or ')}. Mount its disk, or give this node another --addr. If the data is lost, run ` +
          `\`karst ctl store offline ${owner.storeId}\` first.`,
      )
    }
    this.save()
    this.#options.failpoint?.('node.before-folders')
    for (const store of stores) this.#dirs.createFolder(store)
    this.#options.failpoint?.('node.before-record')
    return stores
  }

  /** Deletes the folder of a store that PD has released, and forgets the store. Its process must have exited. */
  delete(store: StoreRecord): void {
    const { log, failpoint } = this.#options
    const [folder, { storeId, number }] = [this.#dirs.pathOf(store), store]
    this.note(withStore(this.record, number, { state: 'released' }))
    failpoint?.('node.before-delete')
    try {
      if (folder !== undefined)
        deleteStoreFolder(folder, { storeId, clusterId: this.record.clusterId }, store.folder === '.')
      log('info', 'node.store-deleted', { store: storeId, folder })
    } catch (error) {
      log('warn', 'node.folder-not-deleted', { store: storeId, folder, reason: (error as Error).message })
    }
    this.note(withoutStore(this.record, number))
  }
}
