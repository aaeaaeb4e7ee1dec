/** `karst node`: runs the stores of one host, each in a process of its own. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import { RateLender } from '../common/flow/shared-rate.js'
import type { ClusterSecret } from '../transport/auth/handshake.js'
import type { LiveConfig } from '../config/live.js'
import { storesKey } from '../config/node-schema.js'
import { tlsSettings } from '../config/security-fields.js'
import { nodeEvents } from '../health/events/process-events.js'
import { canStopPage } from '../health/can-stop-page.js'
import { StatusServer, type NodeState } from '../http/status-http.js'
import { NodeTls } from '../security/node-tls.js'
import { Closers } from '../runtime/process/closers.js'
import { createFailpoints } from '../runtime/process/failpoints.js'
import type { LogSink } from '../runtime/process/logging.js'
import { StartupError, type StartupCode } from '../runtime/process/startup-error.js'
import { addressValues, advertisedAddress } from './addresses.js'
import { drainText } from './drain.js'
import { Drainer } from './drainer.js'
import { Layout, removedError, type DiskSummary } from './layout.js'
import { aliveMs, type StoreFailure, type StoreSettings } from './messages.js'
import { nodePages, storeName, type NodeFace, type StoreSummary } from './node-pages.js'
import { NodePd } from './node-pd.js'
import { slotName, withoutStore, withStore, type StoreRecord } from './record.js'
import { isCounted } from './resize.js'
import { automaticCount, dividedValues, ownResources, shareOf, snapshotRateLimit, type Resources } from './resources.js'
import { lostText } from './store-folder.js'
import { StoreProcess } from './store-process.js'

export interface SupervisorOptions {
  readonly config: LiveConfig
  readonly log: LogSink
  readonly secret: ClusterSecret
  /** Failpoints that apply to the node and to its stores. */
  readonly failpoints: readonly string[]
  /** Applies to each store until it has served for the first time. */
  readonly acceptsDataLoss?: boolean | undefined
  /** Called on a fatal error, after which the process must exit. */
  readonly onFatal: (error: Error) => void
}

/** Failures of one store or its disk. Any other failure at the node's start is a mistake of the operator's, which stops the node. */
const localFailures: readonly string[] = ['crashed', 'dataDirDamaged', 'dataDirFull', 'dataDirMissing', 'encryptionKey']
/** Failures that show that a store's data is of no use. A store that only crashed is restarted even if it is offline. */
const dataFailures: readonly string[] = ['dataDirDamaged', 'dataDirMissing', 'dataDirForeign', 'storeRefused']
/** The stores of a node that was just killed hold their folders until the kernel has freed their memory. */
const inUseTries = 4

export class Supervisor implements NodeFace {
  readonly name = 'node'
  readonly #options: SupervisorOptions
  readonly #log: Env['log']
  readonly #tls: NodeTls | undefined
  readonly #pd: NodePd
  readonly #layout: Layout
  readonly #resources: Resources
  readonly #closers = new Closers()
  readonly #abort = new AbortController()
  readonly #processes = new Map<number, StoreProcess>()
  /** Processes that are no longer meant to run, until they have exited. */
  readonly #leaving = new Set<StoreProcess>()
  /** The numbers of the stores whose process has exited by itself. */
  readonly #exited = new Set<number>()
  readonly #drainer: Drainer
  readonly #snapshotRate = new RateLender<number>(
    () => snapshotRateLimit(this.config.values, this.#sharers),
    (number, bytesPerSecond) => this.#processes.get(number)?.send({ kind: 'snapshotRate', bytesPerSecond }),
  )
  /** The problem that was last logged for each data directory. */
  #loggedDisks = new Map<string, string>()
  #checking: Promise<void> | undefined
  /** The configured count when it was last applied; 0: none. */
  #count = 0
  #resizing = Promise.resolve()
  #isResizePostponed = false
  #onChange: () => void = () => {}
  #stopping: Promise<void> | undefined
  state: NodeState = 'starting'

  /** @throws StartupError('config') */
  constructor(options: SupervisorOptions) {
    const {
      config: { values },
      log,
      secret,
      failpoints,
    } = (this.#options = options)
    this.#resources = ownResources(values)
    const report = nodeEvents(this, run => this.#pd.use(run))
    this.#log = (level, event, fields) => {
      log(this.name, level, event, fields)
      report(event, fields)
    }
    const tls = tlsSettings(values)
    // Check no host names here, because each store checks the certificate against its own addresses.
    this.#tls = tls && new NodeTls({ ...tls, hosts: { advertised: [], statusOnly: [] } }, this.#log)
    const pdAddresses = values.list('pd.endpoints')
    this.#pd = new NodePd(
      { name: this.name, log, secret, pdAddresses, tls: this.#tls?.credentials },
      this.#abort.signal,
    )
    this.#layout = new Layout({ values, pd: this.#pd, log: this.#log, failpoint: createFailpoints(failpoints) })
    this.#drainer = new Drainer({
      layout: this.#layout,
      pd: this.#pd,
      log: this.#log,
      isServing: () => this.isServing,
      onTombstone: number => this.#onTombstone(number),
      onDeleted: () => {
        this.#reloadStores()
      },
      onFatal: options.onFatal,
    })
  }

  get config(): LiveConfig {
    return this.#options.config
  }
  get nodeId(): string {
    return this.#layout.record.nodeId
  }
  get host(): string {
    return this.config.values.labels('server.labels')['host'] ?? this.#layout.record.labels['host'] ?? ''
  }
  get statusAddress(): string {
    return this.#layout.record.statusAddress
  }
  get isServing(): boolean {
    return this.state === 'serving'
  }
  processOf(number: number): StoreProcess | undefined {
    return this.#processes.get(number)
  }

  get stores(): readonly StoreSummary[] {
    return this.#layout.record.stores.map(store => this.#summaryOf(store))
  }

  /** The status line for `systemctl status`. */
  get statusLine(): string {
    if (this.state === 'stopping') return 'stopping: transferring leaders to other hosts'
    if (this.#processes.size === 0) return `waiting for PD at ${this.#pd.addresses}`
    const serving = [...this.#processes.values()].filter(({ state }) => state === 'serving').length
    // Disks come first, because systemd gets only the beginning of a long line.
    const details = this.stores
      .filter(({ detail }) => detail !== '')
      .map(store => `${storeName(store)}: ${store.detail}`)
    return [`${serving} of ${this.#layout.usable.length} stores serve`, ...this.#diskProblems, ...details].join('; ')
  }

  get disks(): readonly DiskSummary[] {
    return this.#layout.disks
  }
  get #diskProblems(): readonly string[] {
    return this.disks.flatMap(({ problem }) => problem || [])
  }
  /** True if a thread waits for a disk. The process can then end only by a signal. */
  get hasHungDisk(): boolean {
    return this.#layout.hasHungDisk
  }

  /** Why a store is down, with what is known about its disk. */
  #reasonOf(store: StoreRecord, { message }: Pick<StoreFailure, 'message'>): string {
    const problem = this.#layout.diskProblemOf(store)
    return message.includes(problem) ? message : `${problem}; ${message}`
  }

  #summaryOf(store: StoreRecord): StoreSummary {
    const { number, storeId, listeners } = store
    const running = this.#processes.get(number)
    const isLeaving = !isCounted(store) && running?.state === 'serving'
    const drain = this.#drainer.stepOf(number)
    const isLost = running === undefined && this.#layout.lost.includes(store)
    const failure = isLost ? { message: lostText(storeId) } : running?.failure
    const idleState = isLost ? 'failed' : this.state === 'starting' ? 'starting' : 'removed'
    const {
      statusAddress = listeners.status,
      grpcAddress = listeners.grpc,
      standardGrpcAddress = '',
    } = running?.serving ?? {}
    return {
      number,
      storeId,
      state: isLeaving ? 'draining' : (running?.state ?? idleState),
      detail: failure ? this.#reasonOf(store, failure) : isLeaving || drain !== undefined ? drainText(drain) : '',
      pid: running?.pid ?? null,
      restarts: running?.restarts ?? 0,
      address: advertisedAddress(store, this.#layout.record.bases),
      statusAddress,
      standardGrpcAddress,
      grpcAddress,
      dataDir: this.#layout.folderOf(store),
    }
  }

  /** Resolves when every store serves or has failed by itself, and at least one serves. @throws StartupError, after stopping them all */
  start(): Promise<void> {
    return this.#start().catch(async (error: unknown) => {
      if (this.#stopping === undefined)
        await this.#close().catch((after: unknown) => {
          ignore(after, 'the start failed before')
        })
      throw error
    })
  }

  async #start(): Promise<void> {
    const [layout, { values }] = [this.#layout, this.config]
    const watchdog = setInterval(() => {
      for (const running of [...this.#processes.values(), ...this.#leaving]) running.watch()
    }, aliveMs)
    this.#closers.add(async () => {
      clearInterval(watchdog)
      this.#tls?.close()
      await layout.undoStart().finally(() => layout.close())
    })
    await this.#tls?.start()
    await layout.open()
    const present = layout.usable.filter(store => !layout.lost.includes(store))
    this.#tls?.checkDataFolders(present.map(store => layout.folderOf(store)))
    if (this.statusAddress !== '') {
      const hosts = values.list('security.admin-hosts')
      const canStop = canStopPage(() => ({
        pdAddresses: values.list('pd.endpoints'),
        tls: this.#tls?.credentials,
        target: { node: this.nodeId },
      }))
      const status = await StatusServer.listen(
        this.statusAddress,
        { ...nodePages(this), canStop },
        undefined,
        [],
        this.#tls?.acceptor,
        hosts,
      )
      this.#closers.add(() => {
        status.close()
      })
    }
    const suited = automaticCount(this.#resources, layout.diskCount)
    this.#count = values.number(storesKey)
    this.#logDisks()
    if (!layout.isNew) {
      await this.#deleteReleased()
      this.#launchNew()
      await this.#untilSettled()
    }
    if (layout.isNew || this.#count > 0) await this.#resizeOrPostpone(this.#count || suited)
    this.#launchNew()
    await this.#untilSettled()
    await layout.confirm()
    this.#refuseIfStopped()
    this.state = 'serving'
    const { cores, memoryBytes } = this.#resources
    this.#log('info', 'node.ready', {
      id: this.nodeId,
      host: this.host,
      status: this.statusAddress,
      stores: layout.usable.filter(isCounted).length,
      suitedStores: suited,
      cores,
      memoryMiB: Math.round(memoryBytes / 2 ** 20),
    })
    this.#drainer.run()
    this.#applyCount()
    this.#maintain().catch(this.#options.onFatal)
  }

  #refuseIfStopped(): void {
    if (this.#abort.signal.aborted) throw new StartupError('stopped', 'the node was stopped while it started')
  }

  async #untilSettled(): Promise<void> {
    for (
      ;
      ;
      await new Promise<void>(resolve => {
        this.#onChange = resolve
      })
    ) {
      this.#refuseIfStopped()
      if (this.#processes.size === 0)
        throw this.#layout.isDegraded
          ? new StartupError('dataDirMissing', this.#diskProblems.join('\n'))
          : removedError()
      const all = [...this.#processes].map(([number, running]) => ({
        number,
        running,
        code: running.failure?.code ?? '',
      }))
      const pending = all.filter(
        ({ running, code }) =>
          running.state !== 'serving' &&
          (code === '' || (['dataDirInUse', 'portsMoved'].includes(code) && running.failures < inUseTries)),
      )
      const failed = all.filter(one => one.running.state !== 'serving' && !pending.includes(one))
      const fatal =
        failed.find(({ code }) => !localFailures.includes(code)) ??
        (failed.length === all.length && failed.every(({ running }) => running.failures >= inUseTries)
          ? failed[0]
          : undefined)
      if (fatal !== undefined) throw this.#errorOf(fatal.number, fatal.running.failure!)
      if (pending.length === 0 && failed.length < all.length) return
    }
  }

  #errorOf(number: number, { code, message }: StoreFailure): StartupError {
    const store = this.#recordOf(number)
    const folder = store === undefined ? slotName(number) : this.#layout.folderOf(store)
    return new StartupError(
      code === 'crashed' || code === 'portsMoved' ? 'storeFailed' : (code as StartupCode),
      `the store in ${folder} failed: ${message}`,
    )
  }

  #recordOf(number: number): StoreRecord | undefined {
    return this.#layout.record.stores.find(store => store.number === number)
  }

  /** The number of stores that share the machine, including those that are draining. */
  get #sharers(): number {
    return Math.max(1, this.#count, this.#layout.usable.length)
  }

  #settingsOf(store: StoreRecord): StoreSettings {
    const [{ values }, { record }] = [this.config, this.#layout]
    const given = values.schema.fields.filter(({ key }) => values.isGiven(key) && key !== storesKey)
    const stated = Object.fromEntries(given.map(({ key }) => [key, values.value(key)]))
    const own = {
      ...stated,
      ...dividedValues(values, { ...this.#resources, isDedicated: record.isDedicated === true }, this.#sharers),
      ...addressValues(store, record.bases),
      'storage.data-dir': this.#layout.folderOf(store),
      'server.node-id': record.nodeId,
      'server.labels': { ...record.labels, ...store.labels, ...values.labels('server.labels') },
    }
    return { values: own, stated }
  }

  #launchNew(): void {
    const layout = this.#layout
    for (const store of layout.usable.filter(
      one => !this.#processes.has(one.number) && !layout.lost.includes(one) && !this.#abort.signal.aborted,
    )) {
      const { number } = store
      let acceptsDataLoss = this.#options.acceptsDataLoss === true
      this.#processes.set(
        number,
        new StoreProcess({
          folder: layout.folderOf(store),
          log: this.#log,
          startMessage: () => {
            const current = this.#recordOf(number) ?? store
            return {
              kind: 'start',
              nodePid: process.pid,
              ...this.#settingsOf(current),
              files: this.config.values.files,
              storeId: current.storeId,
              cores: shareOf(this.#resources, this.#sharers).cores,
              failpoints: this.#options.failpoints,
              isCrashReported: this.#exited.has(number),
              acceptsDataLoss,
              needsAccessList: this.#tls?.hasAccessList === true,
            }
          },
          onServing: ({ storeId, clusterId }) => {
            acceptsDataLoss = false
            void layout.note({ ...withStore(layout.record, number, { storeId }), clusterId })
            this.#onChange()
          },
          onSnapshotDemand: demand => this.#snapshotRate.request(number, demand, performance.now()),
          diagnose: failure => this.#diagnose(store, failure),
          onFailure: ({ code }) => {
            this.#exited.add(number)
            if (code === 'storeTombstone') void this.#onTombstone(number)
            this.#onChange()
          },
        }),
      )
    }
  }

  /** Adds the state of a store's disk to its failure, and replaces a taken port that the node has chosen. */
  async #diagnose(store: StoreRecord, failure: StoreFailure): Promise<StoreFailure> {
    if (failure.code === 'addressInUse' && (await this.#layout.movePorts(store.number)))
      return { code: 'portsMoved', message: 'one of its ports is taken by another program, so it gets another one' }
    if (!localFailures.includes(failure.code)) return failure
    await this.#checkDisks()
    const recorded = this.#recordOf(store.number) ?? store
    try {
      const elsewhere = dataFailures.includes(failure.code) ? await this.#layout.elsewhereText(recorded) : undefined
      return { ...failure, message: elsewhere ?? this.#reasonOf(store, failure) }
    } catch (error) {
      // PD is too old to tell whether the store runs elsewhere, so the advice to give it up could be wrong.
      if (error instanceof StartupError) return { code: error.code, message: error.message }
      throw error
    }
  }

  /** A store that the operator removed is not replaced, and its folder is kept: only a drain of this node's deletes data. */
  async #onTombstone(number: number): Promise<void> {
    const layout = this.#layout
    const store = this.#recordOf(number)
    const running = this.#processes.get(number)
    if (store === undefined || running === undefined) return
    const exited = this.#dismiss(number, running)
    if (store.state === 'active') {
      this.#log('warn', 'node.store-removed', { store: store.storeId, folder: layout.folderOf(store) })
      void layout.note(withoutStore(layout.record, number))
    } else {
      layout.retire(number)
    }
    await exited
    if (this.state !== 'serving') return
    // The count was raised too late to keep this store.
    if (store.state === 'returning') this.#resize(layout.usable.filter(isCounted).length + 1)
    else if (layout.usable.length === 0) this.#options.onFatal(removedError())
  }

  /** Stops a store's process, and does not restart it. */
  async #dismiss(number: number, running: StoreProcess): Promise<void> {
    this.#processes.delete(number)
    this.#leaving.add(running)
    await running.stop(0)
    this.#leaving.delete(running)
  }

  /** Applies a reloaded `config` to the store count and to the stores, which also reopen their log files. */
  reloaded(): void {
    this.#applyCount()
    this.#reloadStores()
  }

  reopenLogs(): void {
    for (const running of this.#processes.values()) running.send({ kind: 'reopenLog' })
  }

  #reloadStores(): void {
    for (const store of this.#layout.usable)
      this.#processes.get(store.number)?.send({ kind: 'reload', ...this.#settingsOf(store) })
  }

  #applyCount(): void {
    const count = this.config.values.number(storesKey)
    if (this.state !== 'serving' || count === this.#count) return
    this.#count = count
    if (count > 0) this.#resize(count)
  }

  #resize(count: number): void {
    this.#resizing = this.#resizing.then(async () => {
      try {
        if (await this.#resizeOrPostpone(count)) this.#log('info', 'node.resized', { stores: count })
      } catch (error) {
        // Forget the applied count, so that the next reload tries again.
        this.#count = 0
        if (this.state === 'serving')
          this.#log('error', 'node.not-resized', { stores: count, reason: (error as Error).message })
      }
      this.#launchNew()
      this.#drainer.run()
    })
  }

  /** @returns false if the change waits for a disk */
  async #resizeOrPostpone(count: number): Promise<boolean> {
    const isDone = await this.#layout.resize(count)
    this.#isResizePostponed = !isDone
    if (!isDone) this.#log('warn', 'node.resize-postponed', { stores: count, reason: this.#diskProblems.join('; ') })
    return isDone
  }

  /** Checks the disks, and starts or gives up the stores that depend on them. Concurrent calls share one check. */
  #checkDisks(): Promise<void> {
    return (this.#checking ??= this.#layout
      .check()
      .then(() => {
        this.#logDisks()
        this.#launchNew()
      })
      .catch(this.#options.onFatal)
      .finally(() => {
        this.#checking = undefined
      }))
  }

  #logDisks(): void {
    const { disks } = this.#layout
    for (const { dataDir, problem } of disks) {
      if (problem === (this.#loggedDisks.get(dataDir) ?? '')) continue
      if (problem === '') this.#log('info', 'node.disk-recovered', { dataDir })
      else this.#log('error', 'node.disk-failed', { dataDir, reason: problem })
    }
    this.#loggedDisks = new Map(disks.map(({ dataDir, problem }) => [dataDir, problem]))
  }

  /** Follows the disks and the operator's repairs, for as long as the node serves. */
  async #maintain(): Promise<void> {
    const layout = this.#layout
    for (; this.isServing; await sleep(aliveMs, undefined, { ref: false })) {
      await this.#checkDisks()
      const hasFailed = (store: StoreRecord): boolean => {
        const running = this.#processes.get(store.number)
        return running === undefined ? store.state !== 'released' : dataFailures.includes(running.failure?.code ?? '')
      }
      await layout.dropRemoved(layout.record.stores.filter(hasFailed)).catch((error: unknown) => {
        ignore(error, 'PD is asked again')
      })
      for (const [number, running] of this.#processes) {
        const store = layout.usable.find(one => one.number === number)
        // A store is not restarted on a failed disk, where each attempt could leave a process that cannot exit.
        if (store !== undefined && !(running.state === 'restarting' && layout.lost.includes(store))) continue
        await this.#dismiss(number, running)
      }
      if (this.#abort.signal.aborted) return
      if (layout.record.stores.length === 0) this.#options.onFatal(removedError())
      this.#deleteReleased().catch(this.#options.onFatal)
      this.#drainer.run()
      if (!this.#isResizePostponed || layout.isDegraded) continue
      this.#isResizePostponed = false
      if (this.#count > 0) this.#resize(this.#count)
    }
  }

  /** Finishes the deletions that a crash or a failed disk has interrupted. */
  async #deleteReleased(): Promise<void> {
    for (const store of this.#layout.record.stores) if (store.state === 'released') await this.#layout.delete(store)
  }

  /** Stops all stores together. Each transfers its leaders to other nodes. @throws StartupError if one did not stop cleanly */
  stop(handOverMs?: number): Promise<void> {
    return (this.#stopping ??= this.#close(handOverMs))
  }

  async #close(handOverMs?: number): Promise<void> {
    this.state = 'stopping'
    this.#abort.abort()
    this.#onChange()
    const stops = [...this.#processes].map(async ([number, running]) => ({
      number,
      failure: await running.stop(handOverMs),
    }))
    const failed = (await Promise.all(stops)).find(
      ({ failure }) => failure !== undefined && failure.code !== 'storeTombstone',
    )
    for (const running of this.#leaving) await running.stop(0)
    await this.#resizing
    await this.#checking
    await this.#closers.run()
    if (failed !== undefined) throw this.#errorOf(failed.number, failed.failure!)
  }
}
