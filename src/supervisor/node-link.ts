/** A store's end of the channel to the node that started it. */
import { ignore } from '../common/assert.js'
import { RateBorrower } from '../common/flow/shared-rate.js'
import { addon, logWaitsMs } from '../engine/native.js'
import { LiveConfig } from '../config/live.js'
import { ConfigValues } from '../config/load.js'
import { storeSchema } from '../config/store-schema.js'
import type { StatusPages } from '../http/status-http.js'
import type { NodeControls } from '../server/process/run-node.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { StoreNode } from '../server/store/store-node.js'
import {
  aliveMs,
  snapshotRateKey,
  type Pages,
  type StartMessage,
  type StoreSettings,
  type ToNode,
  type ToStore,
} from './messages.js'
import { storeFailureOf } from './store-failure.js'
import { checkStoreFolder } from './store-folder.js'

const valuesOf = ({ values, stated }: StoreSettings, files: readonly string[]): ConfigValues =>
  ConfigValues.derived(storeSchema, values, stated, files)

function send(message: ToNode): void {
  process.send!(message, (error: Error | null) => {
    ignore(error, 'the store ends with its node')
  })
}

export class NodeLink {
  readonly start: StartMessage
  readonly config: LiveConfig
  /** A rate that was set online is the limit of this store, not its part of the node's. */
  readonly snapshotRate: RateBorrower = new RateBorrower(
    () => performance.now(),
    demand => send({ kind: 'snapshotDemand', demand }),
    () => this.config.onlineKeys.includes(snapshotRateKey),
  )
  #latest: StoreSettings
  /** Messages that came before `attach`. */
  readonly #early: ToStore[]
  #controls: NodeControls | undefined
  #pages: StatusPages | undefined
  #storeId = 0

  private constructor(start: StartMessage, early: ToStore[]) {
    this.start = start
    this.#latest = start
    this.#early = early
    this.config = new LiveConfig(valuesOf(start, start.files), () =>
      Promise.resolve(valuesOf(this.#latest, start.files)),
    )
  }

  /** Waits for the store's settings. From then on, the kernel kills this process when the node exits. */
  static async open(): Promise<NodeLink> {
    if (process.channel === undefined)
      throw new StartupError('config', '--in-node is for stores that `karst node` starts')
    addon.endWithParent()
    process.on('disconnect', () => {
      process.kill(process.pid, 'SIGKILL')
    })
    const early: ToStore[] = []
    let link: NodeLink | undefined
    const opened = await new Promise<NodeLink>(resolve => {
      process.on('message', (message: ToStore) => {
        if (message.kind === 'start') resolve((link = new NodeLink(message, early)))
        else if (link === undefined || link.#controls === undefined) early.push(message)
        else link.#receive(message, link.#controls)
      })
    })
    const { nodePid } = opened.start
    // The node may have exited before the parent-death signal was set.
    if (process.ppid !== nodePid) process.kill(process.pid, 'SIGKILL')
    setInterval(() => {
      if (logWaitsMs() < aliveMs) send({ kind: 'alive' })
    }, aliveMs).unref()
    return opened
  }

  /** Checks the store's data folder. It runs in the store, so that a hung disk does not block the node. @throws StartupError */
  checkFolder(): void {
    checkStoreFolder(this.config.values.text('storage.data-dir'), this.start.storeId)
  }

  attach(controls: NodeControls): void {
    this.#controls = controls
    for (const message of this.#early.splice(0)) this.#receive(message, controls)
  }

  serving({ storeId, clusterId, address, statusAddress, grpcAddress, standardGrpcAddress, pages }: StoreNode): void {
    this.#pages = pages
    this.#storeId = storeId
    send({
      kind: 'serving',
      store: { storeId, clusterId: String(clusterId), address, statusAddress, grpcAddress, standardGrpcAddress },
    })
  }

  /** Reports why the store exits. @returns the reason for the store's own log; undefined for a removal, which is no error */
  failed(error: unknown): string | undefined {
    const failure = storeFailureOf(
      error,
      this.config.values.text('storage.data-dir'),
      this.#storeId || this.start.storeId,
    )
    send({ kind: 'failed', failure })
    return failure.code === 'storeTombstone' ? undefined : failure.message
  }

  #receive(message: ToStore, controls: NodeControls): void {
    if (message.kind === 'stop') controls.stop('its node', message.handOverMs)
    if (message.kind === 'reopenLog') controls.reopenLog()
    if (message.kind === 'snapshotRate') this.snapshotRate.onGrant(message.bytesPerSecond)
    if (message.kind === 'get') void this.#sendPage(message.page)
    if (message.kind !== 'reload') return
    this.#latest = message
    controls.reload()
  }

  async #sendPage(page: keyof Pages): Promise<void> {
    let body: Pages[keyof Pages] | undefined
    try {
      body = await (page === 'ready' ? this.#pages?.ready() : this.#pages?.metrics.text())
    } catch (error) {
      ignore(error, "the node reports that the store has no page, and the store's own status address shows the error")
    }
    send({ kind: 'page', page, body })
  }
}
