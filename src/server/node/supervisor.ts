/** `karst node`: runs the stores of one host, each in a process of its own. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import type { LiveConfig } from '../config/live.js'
import { storesKey } from '../config/node-schema.js'
import { tlsSettings } from '../config/security-fields.js'
import { StatusServer } from '../http/status-http.js'
import type { NodeState } from '../http/status-http.js'
import { NodeTls } from '../network/node-tls.js'
import { Closers } from '../process/closers.js'
import { createFailpoints } from '../process/failpoints.js'
import type { LogSink } from '../process/logging.js'
import { StartupError } from '../process/startup-error.js'
import type { StartupCode } from '../process/startup-error.js'
import { addressValues, advertisedAddress } from './addresses.js'
import { drainStep, drainText } from './drain.js'
import type { DrainStep } from './drain.js'
import { Layout, removedError } from './layout.js'
import { aliveMs } from './messages.js'
import type { StoreFailure, StoreValues } from './messages.js'
import { nodePages, storeName } from './node-pages.js'
import type { NodeFace, StoreSummary } from './node-pages.js'
import { NodePd } from './node-pd.js'
import { withoutStore, withStore } from './record.js'
import type { StoreRecord } from './record.js'
import { isCounted } from './resize.js'
import { automaticCount, dividedValues, ownResources, shareOf } from './resources.js'
import { StoreProcess } from './store-process.js'

export interface SupervisorOptions {
  readonly config: LiveConfig
  readonly log: LogSink
  readonly secret: ClusterSecret
  /** Failpoints that apply to the node and to its stores. */
  readonly failpoints: readonly string[]
  /** Called on a fatal error, after which the process must exit. */
  readonly onFatal: (error: Error) => void
}

/** Failures of one store or its disk. Any other failure at the node's start is a mistake of the operator's, which stops the node. */
const localFailures: readonly string[] = ['crashed', 'dataDirDamaged', 'dataDirFull']
/** The stores of a node that was just killed hold their folders until the kernel has freed their memory. */
const inUseTries = 4
const drainMs = { moving: 500, blocked: 2_000 }
/** When a blocked drain is first logged, and then again. An obstacle is often brief, as after a start or a change of PD's leader. */
const blockedLog = { afterMs: 4_000, againMs: 60_000 }

export class Supervisor implements NodeFace {
  readonly name = 'node'
  readonly #options: SupervisorOptions
  readonly #log: Env['log']
  readonly #tls: NodeTls | undefined
  readonly #pd: NodePd
  readonly #layout: Layout
  readonly #resources = ownResources()
  readonly #closers = new Closers()
  readonly #abort = new AbortController()
  readonly #processes = new Map<number, StoreProcess>()
  readonly #drains = new Map<number, { readonly step: DrainStep; readonly logAtMs: number }>()
  /** The configured count when it was last applied; 0: none. */
  #count = 0
  #resizing = Promise.resolve()
  #isDraining = false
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
    this.#log = (level, event, fields) => {
      log(this.name, level, event, fields)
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
    const details = this.stores
      .filter(({ detail }) => detail !== '')
      .map(store => `; ${storeName(store)}: ${store.detail}`)
    return `${serving} of ${this.#processes.size} stores serve${details.join('')}`
  }

  #summaryOf(store: StoreRecord): StoreSummary {
    const { number, storeId, listeners } = store
    const running = this.#processes.get(number)
    const isLeaving = !isCounted(store) && running?.state === 'serving'
    const drain = this.#drains.get(number)?.step
    const {
      statusAddress = listeners.status,
      grpcAddress = listeners.grpc,
      standardGrpcAddress = '',
    } = running?.serving ?? {}
    return {
      number,
      storeId,
      state: isLeaving ? 'draining' : (running?.state ?? (this.state === 'starting' ? 'starting' : 'removed')),
      detail: running?.failure?.message ?? (isLeaving || drain !== undefined ? drainText(drain) : ''),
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
      for (const running of this.#processes.values()) running.watch()
    }, aliveMs)
    this.#closers.add(() => {
      clearInterval(watchdog)
      this.#tls?.close()
      layout.close()
    })
    await this.#tls?.start()
    await layout.open()
    if (this.statusAddress !== '') {
      const hosts = values.list('security.admin-hosts')
      const status = await StatusServer.listen(
        this.statusAddress,
        nodePages(this),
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
    if (!layout.isNew) {
      layout.save()
      for (const store of layout.record.stores.filter(({ state }) => state === 'released')) layout.delete(store)
      this.#launchNew()
      await this.#untilSettled()
    }
    if (layout.isNew || this.#count > 0) await layout.resize(this.#count || suited)
    this.#launchNew()
    await this.#untilSettled()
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
    this.#drain()
    this.#applyCount()
  }

  async #untilSettled(): Promise<void> {
    for (
      ;
      ;
      await new Promise<void>(resolve => {
        this.#onChange = resolve
      })
    ) {
      if (this.#abort.signal.aborted) throw new StartupError('stopped', 'the node was stopped while it started')
      if (this.#processes.size === 0) throw removedError()
      const all = [...this.#processes].map(([number, running]) => ({
        number,
        running,
        code: running.failure?.code ?? '',
      }))
      const pending = all.filter(
        ({ running, code }) =>
          running.state !== 'serving' && (code === '' || (code === 'dataDirInUse' && running.failures < inUseTries)),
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
    const folder = this.#layout.folderOf(this.#recordOf(number)!)
    return new StartupError(
      code === 'crashed' ? 'storeFailed' : (code as StartupCode),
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

  #valuesOf(store: StoreRecord): StoreValues {
    const [{ values }, { record }] = [this.config, this.#layout]
    const given = values.schema.fields.filter(({ key }) => values.isGiven(key) && key !== storesKey)
    return {
      ...Object.fromEntries(given.map(({ key }) => [key, values.value(key)])),
      ...dividedValues(values, this.#resources, this.#sharers),
      ...addressValues(store, record.bases),
      'storage.data-dir': this.#layout.folderOf(store),
      'server.node-id': record.nodeId,
      'server.labels': { ...record.labels, ...store.labels, ...values.labels('server.labels') },
    }
  }

  #launchNew(): void {
    const layout = this.#layout
    for (const store of layout.usable.filter(
      ({ number }) => !this.#processes.has(number) && !this.#abort.signal.aborted,
    )) {
      const { number } = store
      this.#processes.set(
        number,
        new StoreProcess({
          folder: layout.folderOf(store),
          log: this.#log,
          startMessage: () => {
            const current = this.#recordOf(number)!
            return {
              kind: 'start',
              nodePid: process.pid,
              values: this.#valuesOf(current),
              files: this.config.values.files,
              storeId: current.storeId,
              cores: shareOf(this.#resources, this.#sharers).cores,
              failpoints: this.#options.failpoints,
            }
          },
          onServing: ({ storeId, clusterId }) => {
            layout.note({ ...withStore(layout.record, number, { storeId }), clusterId })
            this.#onChange()
          },
          onFailure: ({ code }) => {
            if (code === 'storeTombstone') void this.#onTombstone(number)
            this.#onChange()
          },
        }),
      )
    }
  }

  /** A store that the operator removed is not replaced, and its folder is kept: only a drain of this node's deletes data. */
  async #onTombstone(number: number): Promise<void> {
    const [layout, store, running] = [this.#layout, this.#recordOf(number), this.#processes.get(number)]
    if (store === undefined || running === undefined) return
    this.#processes.delete(number)
    if (store.state === 'active') {
      this.#log('warn', 'node.store-removed', { store: store.storeId, folder: layout.folderOf(store) })
      layout.note(withoutStore(layout.record, number))
    } else {
      layout.retire(number)
    }
    await running.stop(0)
    if (this.state !== 'serving') return
    // The count was raised too late to keep this store.
    if (store.state === 'returning') this.#resize(layout.usable.filter(isCounted).length + 1)
    else if (layout.usable.length === 0) this.#options.onFatal(removedError())
  }

  /** Applies a reloaded `config` to the store count and to the stores, which also reopen their log files. */
  reloaded(): void {
    this.#applyCount()
    this.#reloadStores()
  }

  #reloadStores(): void {
    for (const store of this.#layout.usable)
      this.#processes.get(store.number)?.send({ kind: 'reload', values: this.#valuesOf(store) })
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
        await this.#layout.resize(count)
        this.#log('info', 'node.resized', { stores: count })
      } catch (error) {
        // Forget the applied count, so that the next reload tries again.
        this.#count = 0
        if (this.state === 'serving')
          this.#log('error', 'node.not-resized', { stores: count, reason: (error as Error).message })
      }
      this.#launchNew()
      this.#drain()
    })
  }

  /** Runs until no store is draining or returning. */
  #drain(): void {
    const changing = (): readonly StoreRecord[] =>
      this.state !== 'serving'
        ? []
        : this.#layout.record.stores.filter(({ state }) => state === 'draining' || state === 'returning')
    if (this.#isDraining || changing().length === 0) return
    this.#isDraining = true
    this.#pd
      .use(async pd => {
        while (changing().length > 0) {
          // One store at a time, so that PD checks each removal without counting the stores that are already offline.
          for (const store of changing()) {
            const step = await drainStep(pd, this.#layout.record.clusterId, store).catch(
              (error: unknown): DrainStep => ({ kind: 'blocked', reason: `PD failed: ${(error as Error).message}` }),
            )
            if (this.state === 'serving') await this.#onStep(store, step)
          }
          await sleep(
            [...this.#drains.values()].some(({ step }) => step.kind === 'moving') ? drainMs.moving : drainMs.blocked,
          )
        }
        this.#isDraining = false
      })
      .catch(this.#options.onFatal)
  }

  async #onStep(store: StoreRecord, step: DrainStep): Promise<void> {
    const { number, storeId } = store
    const [layout, before, nowMs] = [this.#layout, this.#drains.get(number), performance.now()]
    if (step.kind === 'released' || step.kind === 'removed') await this.#onTombstone(number)
    if (step.kind === 'released' || step.kind === 'returned') this.#drains.delete(number)
    if (step.kind === 'released') {
      layout.delete(store)
      return this.#reloadStores()
    }
    if (step.kind === 'returned') {
      if (this.#recordOf(number)?.state === 'returning')
        layout.note(withStore(layout.record, number, { state: 'active' }))
      return this.#log('info', 'node.drain-cancelled', { store: storeId })
    }
    const isMoving = step.kind === 'moving'
    const logAtMs = before?.step.kind === step.kind ? before.logAtMs : nowMs + (isMoving ? 0 : blockedLog.afterMs)
    this.#drains.set(number, { step, logAtMs: logAtMs > nowMs ? logAtMs : nowMs + blockedLog.againMs })
    if (logAtMs > nowMs) return
    this.#log(isMoving ? 'info' : 'warn', isMoving ? 'node.draining' : 'node.drain-blocked', {
      store: storeId,
      state: drainText(step),
    })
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
    await this.#resizing
    await this.#closers.run()
    if (failed !== undefined) throw this.#errorOf(failed.number, failed.failure!)
  }
}
