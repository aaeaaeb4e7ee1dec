/** A node's stores as recorded: opening the record, adopting stores, and changing their number. It starts no process. */
import { hostname } from 'node:os'
import { join } from 'node:path'
import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import { defaultHostLabel } from '../meta/nodes.js'
import { grpcAddressLabel, standardAddressLabel } from '../gateway/store-labels.js'
import type { ConfigValues } from '../config/load.js'
import { refusePlaintext } from '../config/plaintext.js'
import { dataDirsKey } from '../config/node-schema.js'
import { StartupError } from '../runtime/process/startup-error.js'
import {
  advertisedAddress,
  assignAddresses,
  basesOf,
  portFinder,
  refuseTakenPorts,
  withoutTakenPorts,
} from './addresses.js'
import { adopt } from './adoption.js'
import { DataDirs, randomId, type Place } from './data-dirs.js'
import type { Cluster, NodePd } from './node-pd.js'
import { noListeners, slotName, withoutStore, withStore, type NodeRecord, type StoreRecord } from './record.js'
import { isCounted, planResize } from './resize.js'
import {
  clearStoreFolder,
  deleteStoreFolder,
  identityIn,
  isMissing,
  mayHaveRegistered,
  missingText,
  runsElsewhereText,
} from './store-folder.js'

export interface LayoutOptions {
  readonly values: ConfigValues
  readonly pd: Pick<NodePd, 'cluster' | 'peek' | 'runningAt' | 'addresses'>
  readonly log: Env['log']
  readonly failpoint?: ((name: string) => void) | undefined
  /** How long a disk may take to respond. Default: 15 s. */
  readonly diskMsMax?: number
}

/** A data directory in `/status`. */
export interface DiskSummary {
  readonly dataDir: string
  /** What is wrong with it; '' if nothing is. */
  readonly problem: string
}

function newRecord(): NodeRecord {
  const nodeId = randomId()
  const labels = { host: defaultHostLabel(hostname(), nodeId) }
  return {
    nodeId,
    clusterId: '',
    nextNumber: 1,
    disks: {},
    labels,
    bases: {},
    statusAddress: '',
    stores: [],
    isDedicated: true,
  }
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
  /** Recorded stores that must not run: offline ones without usable data, and tombstones whose folder is still needed. */
  readonly #unusable = new Set<number>()
  /** Orders the accesses to the directories. */
  #queue: Promise<unknown> = Promise.resolve()
  /** Until `confirm`: the record that the next start should find if this one fails. */
  #beforeStart: NodeRecord | undefined
  #hasWritten = false
  /** The given directories after the latest access. While a check runs, their own state is incomplete. */
  #given: readonly DiskSummary[] = []
  readonly #deleting = new Set<number>()
  record = newRecord()

  constructor(options: LayoutOptions) {
    this.#options = options
    this.#dirs = new DataDirs(options.values.list(dataDirsKey), options.diskMsMax)
  }

  /** True until the node has its first store. */
  get isNew(): boolean {
    return this.record.nextNumber === 1
  }
  get diskCount(): number {
    return this.#dirs.all.length
  }
  get hasHungDisk(): boolean {
    return this.#dirs.all.some(dir => dir.isHung)
  }
  /** The stores that should run. */
  get usable(): readonly StoreRecord[] {
    return this.record.stores.filter(({ number, state }) => !this.#unusable.has(number) && state !== 'released')
  }
  /** The stores that should run, but whose disk is missing or has failed. */
  get lost(): readonly StoreRecord[] {
    return this.usable.filter(store => this.#dirs.working(store.disk) === undefined)
  }

  /** The directories that were given, followed by those that stores need and that were not. */
  get disks(): readonly DiskSummary[] {
    const given = this.#given
    const absent = this.lost.filter(({ disk }) => !(disk in this.#dirs.disks))
    const omitted = [...new Set(absent.map(({ disk }) => this.record.disks[disk] ?? '?'))].filter(
      path => !given.some(({ dataDir, problem }) => dataDir === path && problem !== ''),
    )
    return [
      ...given.filter(({ dataDir }) => !omitted.includes(dataDir)),
      ...omitted.map(dataDir => ({ dataDir, problem: `the disk that was at ${dataDir} is not in any --data-dir` })),
    ]
  }

  /** True while a disk is missing or has failed. It may hold a newer record, so the count must not change. */
  get isDegraded(): boolean {
    return this.lost.length > 0 || this.#dirs.hasFailure
  }

  folderOf(store: StoreRecord): string {
    return join(this.#diskPathOf(store), store.folder)
  }

  #diskPathOf({ disk }: StoreRecord): string {
    return this.#dirs.disks[disk] ?? this.record.disks[disk] ?? '?'
  }

  /** What is wrong with a store's disk; '' if nothing is known to be. */
  diskProblemOf(store: StoreRecord): string {
    return this.disks.find(({ dataDir }) => dataDir === this.#diskPathOf(store))?.problem ?? ''
  }

  /** Locks and checks the directories, and assigns addresses. It writes no record; `confirm` does. @throws StartupError */
  async open(): Promise<void> {
    const recorded = (await this.#dirs.claimRecorded(true)) ?? this.record
    // A node that has never had a store keeps only its identity.
    this.record = recorded.nextNumber === 1 ? { ...recorded, clusterId: '', bases: {}, statusAddress: '' } : recorded
    this.#dirs.claimByStores(this.record)
    await this.dropRemoved(this.usable.filter(store => !this.#isPresent(store)))
    if (!this.isNew && this.usable.length === 0) throw removedError()
    const existing = this.#dirs.claimNew(this.record, this.lost, true)
    this.#summarise()
    if (!this.isNew && this.lost.length === this.usable.length) {
      const problems = this.disks.flatMap(({ problem }) => problem || [])
      const stores = await Promise.all(
        this.lost.map(
          async store => (await this.elsewhereText(store)) ?? missingText(this.folderOf(store), store.storeId),
        ),
      )
      throw new StartupError('dataDirMissing', [...problems, ...stores].join('\n'))
    }
    if (existing.length > 0) await this.#adopt(existing)
    const { values } = this.#options
    const bases = basesOf(values, this.record.bases)
    // The addresses may come from the record or from an adopted store, which the check of the configuration has not seen.
    refusePlaintext(values.withAll(bases))
    this.#beforeStart = this.record
    this.record = await assignAddresses(this.record, bases, portFinder())
  }

  /** For a store that does not run here: the advice if another host runs it, as the original of a cloned machine does. */
  async elsewhereText({ storeId }: StoreRecord): Promise<string | undefined> {
    const address = storeId === 0 ? undefined : await this.#options.pd.runningAt(this.record.clusterId, storeId)
    return address === undefined ? undefined : runsElsewhereText(storeId, address)
  }

  /** Records the settings of this start, now that its stores serve. */
  confirm(): Promise<void> {
    this.#beforeStart = undefined
    return this.note(this.record)
  }

  /** Takes back what a failed start has recorded, unless one of its new stores has registered. The stores must have exited. */
  async undoStart(): Promise<void> {
    const before = this.#beforeStart
    if (before === undefined || !this.#hasWritten) return
    const added = this.record.stores.filter(store => store.number >= before.nextNumber)
    const folders = added.flatMap(store => this.#dirs.pathOf(store) ?? [])
    if (folders.length < added.length || folders.some(mayHaveRegistered)) return
    await this.#save(() => before)
    for (const folder of folders) await clearStoreFolder(folder)
  }

  /** Waits for the writes that are under way, and releases the directories. */
  async close(): Promise<void> {
    await this.#queue
    this.#dirs.close()
  }

  /** Checks the disks. It takes back those that have returned, and brings their copies of the record up to date. */
  async check(): Promise<void> {
    await this.#inTurn(async () => {
      const away = this.record.stores.filter(({ disk }) => this.#dirs.working(disk) === undefined)
      const newer = await this.#dirs.claimRecorded(false)
      if (newer !== undefined) {
        const { bases, statusAddress } = this.record
        this.#beforeStart &&= newer
        this.record = await assignAddresses({ ...newer, statusAddress }, bases, portFinder(), false, true)
      }
      this.#dirs.claimByStores(this.record)
      // An offline store whose disk is back runs again, because it may hold replicas that PD needs.
      for (const { number, disk } of away) if (this.#dirs.working(disk) !== undefined) this.#unusable.delete(number)
      this.#dirs.claimNew(this.record, this.lost, false)
      if (this.#beforeStart !== undefined) return
      await this.#write(record => record).catch((error: unknown) => {
        ignore(error, 'each disk reports its problem')
      })
    })
  }

  /**
   * Whether a store's folder exists. It also reads a missing store id, because the node may have crashed after the store got it. The store
   * itself checks the rest, so that a damaged or hung folder fails only that store.
   */
  #isPresent(store: StoreRecord): boolean {
    const folder = this.#dirs.pathOf(store)
    try {
      if (folder === undefined || isMissing(folder, store.storeId)) return false
      const identity = store.storeId === 0 ? identityIn(folder) : undefined
      if (identity === undefined) return true
      const { storeId, clusterId } = identity
      this.record = { ...withStore(this.record, store.number, { storeId }), clusterId }
    } catch (error) {
      ignore(error, 'the store reports it when it starts')
    }
    return true
  }

  /** Gives up those of some stores without usable data that PD has offline or removed, because only an operator does that. */
  async dropRemoved(failed: readonly StoreRecord[]): Promise<void> {
    const cluster = failed.length > 0 ? await this.#options.pd.peek() : undefined
    if (cluster?.clusterId !== this.record.clusterId) return
    for (const store of failed) {
      const address = advertisedAddress(store, this.record.bases)
      const stateInPd = cluster.stores.find(one =>
        store.storeId === 0 ? one.address === address && one.state === 'up' : one.storeId === store.storeId,
      )?.state
      // A new store whose disk failed before it registered has no id that the operator could take offline.
      const isUnregistered = store.storeId === 0 && stateInPd === undefined && this.#dirs.pathOf(store) === undefined
      if (stateInPd !== 'offline' && stateInPd !== 'tombstone' && !isUnregistered) {
        this.#unusable.delete(store.number)
        continue
      }
      if (!this.#unusable.has(store.number))
        this.#options.log('warn', 'node.store-missing', {
          store: store.storeId,
          folder: this.folderOf(store),
          stateInPd,
        })
      this.#unusable.add(store.number)
      // A drain deletes the folder first.
      if (stateInPd === 'tombstone' && store.state === 'active') this.record = withoutStore(this.record, store.number)
    }
  }

  /** Gives a store other ports in place of taken ones that the node has chosen. @returns false if that cannot help */
  movePorts(number: number): Promise<boolean> {
    return this.#inTurn(async () => {
      const store = this.record.stores.find(one => one.number === number)
      const cleared = store && (await withoutTakenPorts(store, this.record.bases, portFinder()))
      if (cleared === undefined) return false
      const next = withStore(this.record, number, { listeners: cleared })
      const { stores } = await assignAddresses(next, next.bases, portFinder(), true)
      void this.note(
        withStore(this.record, number, { listeners: stores.find(one => one.number === number)!.listeners }),
      )
      return true
    })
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
    // An existing store keeps the size of its cache, because other stores may run beside its node.
    const record = this.isNew ? { ...this.record, isDedicated: false } : this.record
    if (adopted.length > 0) this.record = { ...adopt(record, adopted, values), clusterId: cluster.clusterId }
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

  #summarise(): void {
    this.#given = this.#dirs.all.map(({ path, problem }) => ({ dataDir: path, problem }))
  }

  #inTurn<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(run).finally(() => {
      this.#summarise()
    })
    this.#queue = result.catch((error: unknown) => {
      ignore(error, 'the caller gets it')
    })
    return result
  }

  /** Makes a change durable, and then current. @throws StartupError */
  #save(change = (record: NodeRecord): NodeRecord => record): Promise<void> {
    return this.#inTurn(() => this.#write(change))
  }

  async #write(change: (record: NodeRecord) => NodeRecord): Promise<void> {
    const next = change(this.record)
    // The path of a missing disk is remembered while it is given, so that its mount point is not taken for a new disk.
    const kept = Object.entries(this.record.disks).filter(
      ([disk, path]) =>
        disk in this.#dirs.disks ||
        next.stores.some(store => store.disk === disk) ||
        this.#dirs.all.some(dir => dir.path === path && dir.disk === undefined),
    )
    const disks = { ...Object.fromEntries(kept), ...this.#dirs.disks }
    await this.#dirs.save({ ...next, disks }, this.isDegraded)
    this.record = { ...change(this.record), disks }
    this.#hasWritten = true
  }

  /** Updates the record with facts that the next start could find out again. They take effect at once, even if no disk can be written. */
  async note(record: NodeRecord): Promise<void> {
    this.record = record
    if (this.#beforeStart !== undefined) return
    await this.#save().catch((error: unknown) => {
      this.#options.log('warn', 'node.record-not-saved', { reason: (error as Error).message })
    })
  }

  /** Takes a tombstone out of service. It stays in the record until `delete`. */
  retire(number: number): void {
    this.#unusable.add(number)
    void this.note(withStore(this.record, number, { state: 'draining' }))
  }

  /**
   * Records a new count. Call it only after the existing stores have registered, which shows that the directories are no copy of a
   * running node's. Calls must not overlap.
   * @returns false if the change must wait for a disk @throws StartupError. In both cases the count is unchanged.
   */
  async resize(count: number): Promise<boolean> {
    if (this.usable.filter(isCounted).length === count) return true
    const plan = (): ReturnType<typeof planResize> => {
      const disks = Object.keys(this.#dirs.disks)
      const withSpace = disks.filter(disk => this.#dirs.working(disk)?.isFull === false)
      return planResize(this.usable, count, withSpace.length > 0 ? withSpace : disks)
    }
    const cluster = !this.isDegraded && plan().added.length > 0 ? await this.#cluster() : undefined
    if (!this.isNew) await this.check()
    if (this.isDegraded) return false
    const { states, added } = plan()
    const stores = added.length === 0 ? [] : await this.#create(added, cluster ?? (await this.#cluster()))
    await this.#save(record => ({
      ...record,
      nextNumber: Math.max(record.nextNumber, ...stores.map(store => store.number + 1)),
      stores: [
        ...record.stores.map(store => ({ ...store, state: states.get(store.number) ?? store.state })),
        ...stores,
      ],
      clusterId: cluster?.clusterId ?? record.clusterId,
    }))
    this.#options.failpoint?.('node.after-record')
    return true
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
      true,
    )
    const stores = all.stores.slice(existing.length)
    const owner = others.find(
      other => other.state === 'up' && stores.some(store => advertisedAddress(store, bases) === other.address),
    )
    if (owner !== undefined) {
      if ((await this.#options.pd.runningAt(cluster.clusterId, owner.storeId)) !== undefined) {
        throw new StartupError(
          'addressInUse',
          `address ${owner.address} belongs to store ${owner.storeId}, which is running. ` +
            'Give this node its own --addr and --advertise-addr.',
        )
      }
      throw new StartupError(
        'dataDirMissing',
        `address ${owner.address} belongs to store ${owner.storeId}, whose data is not in ` +
          `${Object.values(this.#dirs.disks).join(' or ')}. Mount its disk, or give this node another --addr. If the data is lost, run ` +
          `\`karst ctl store offline ${owner.storeId}\` first.`,
      )
    }
    if (this.isNew) await refuseTakenPorts(stores, portFinder())
    await this.#save()
    this.#options.failpoint?.('node.before-folders')
    for (const store of stores) this.#dirs.createFolder(store)
    this.#options.failpoint?.('node.before-record')
    return stores
  }

  /** Deletes the folder of a store that PD has released, and forgets the store. Its process must have exited. */
  async delete(store: StoreRecord): Promise<void> {
    if (this.#deleting.has(store.number)) return
    this.#deleting.add(store.number)
    await this.#delete(store).finally(() => this.#deleting.delete(store.number))
  }

  async #delete(store: StoreRecord): Promise<void> {
    const { log, failpoint } = this.#options
    const [folder, { storeId, number }] = [this.#dirs.pathOf(store), store]
    await this.note(withStore(this.record, number, { state: 'released' }))
    // The folder is deleted when its disk is back.
    if (folder === undefined && this.diskProblemOf(store) !== '') return
    failpoint?.('node.before-delete')
    try {
      if (folder !== undefined)
        await deleteStoreFolder(folder, { storeId, clusterId: this.record.clusterId }, store.folder === '.')
      log('info', 'node.store-deleted', { store: storeId, folder })
    } catch (error) {
      log('warn', 'node.folder-not-deleted', { store: storeId, folder, reason: (error as Error).message })
    }
    await this.note(withoutStore(this.record, number))
  }
}
