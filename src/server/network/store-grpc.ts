import type { Socket } from 'node:net'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import type { Coprocessor } from '../../coprocessor/api.js'
import type { Exports } from '../../gateway/backup/api.js'
import type { ExternalStorages } from '../../kvproto/backup/storage.js'
import type { FeedSource } from '../../gateway/cdc/feed-service.js'
import { around, hiding } from '../../gateway/keys/hidden-keys.js'
import type { Staging } from '../../gateway/import/staging.js'
import { addressOn, v1KeysOf, recordedView, viewOf, type KeyView, type Port } from '../../gateway/keys/key-view.js'
import type { StoreGrpcOptions } from '../../gateway/kv/store-services.js'
import { apiLabel, grpcAddressLabel, standardAddressLabel, standardApiLabel } from '../../gateway/store-labels.js'
import type { TxnPages } from '../../logbackup/store/tidb-meta.js'
import type { RpcHandlers } from '../../transport/api.js'
import { dialProblem } from '../../transport/tls/tls-errors.js'
import type { StoreMeta } from '../../wire/messages.js'
import { advertised, hostOf, portOf, secondPortStep } from '../../runtime/network/advertise.js'
import type { StoreSettings } from '../../config/store-schema.js'
import { openConnection, type Connection } from '../../client/connect/connection.js'
import type { DiagnosedNode } from '../../health/diagnostics/service.js'
import { refusalLog } from '../../runtime/network/counted-log.js'
import { ConnectionSlots, listenGrpc, type GrpcListener, type Protocols } from './grpc-listener.js'
import { LazyGrpc, listenOrExplain, reachableAddress } from './lazy-grpc.js'
import type { NodeTls } from '../../security/node-tls.js'
import { OpenSet } from '../../runtime/network/open-set.js'
import type { LogSink } from '../../runtime/process/logging.js'

/** The timeout of UnsafeDestroyRange. No client waits longer. */
const destroyTimeoutMs = 5 * 60_000

export interface StoreGrpcHost {
  readonly env: Env
  readonly log: LogSink
  readonly name: string
  readonly settings: StoreSettings
  readonly tls?: NodeTls | undefined
  /** The store's data folder; undefined if it keeps its data in memory. */
  readonly folder: string | undefined
  readonly diagnosed: DiagnosedNode
  readonly handlers: RpcHandlers
  readonly admission: StoreGrpcOptions['admission']
  readonly coprocessor: Coprocessor
  readonly exports: Exports
  readonly external: ExternalStorages
  readonly feed: FeedSource
  /** The store's staging area for files to ingest; undefined until the store has started. */
  readonly staging: () => Staging | undefined
  readonly txnPages: TxnPages
  readonly logBackup: NonNullable<StoreGrpcOptions['logBackup']>
  /** The store's id; 0 until it has joined its cluster. */
  readonly storeId: () => StoreId | 0
  readonly clusterId: () => bigint
  readonly slowScore: () => number
  /** The store's advertised native address. */
  readonly address: string
}

/** A store's gRPC listeners: the standard one, and the extra one of `--grpc-addr`. */
export class StoreGrpc {
  readonly #host: StoreGrpcHost
  readonly #slots = new ConnectionSlots()
  readonly #opened = new OpenSet()
  #connection: Connection | undefined
  /** The advertised address of each gRPC port; '' if it has no listener. */
  readonly addresses: Record<Port, string> = { standard: '', extra: '' }

  /** @param recordedView  the view that this store saw last, from which `ctl recover-pd` can restore it */
  constructor(
    host: StoreGrpcHost,
    public recordedView: KeyView | undefined,
  ) {
    this.#host = host
  }

  get labels(): Readonly<Record<string, string>> {
    const { standard, extra } = this.addresses
    const labels = {
      [grpcAddressLabel]: extra,
      [apiLabel]: this.#host.settings.v1Api,
      [standardAddressLabel]: standard,
      [standardApiLabel]: this.recordedView,
    }
    return Object.fromEntries(Object.entries(labels).filter((label): label is [string, string] => Boolean(label[1])))
  }

  view(port: Port): KeyView {
    return viewOf(port, [this])
  }

  /** @throws StartupError('addressInUse') */
  async openExtra(): Promise<void> {
    const {
      settings: { grpcAddress },
      address,
    } = this.#host
    if (grpcAddress === '') return
    const listener = this.#opened.keep(await listenOrExplain(grpcAddress, '--grpc-addr', this.#protocols('extra')))
    this.addresses.extra = reachableAddress(listener.address, address)
  }

  /**
   * Adopts the cluster's view, and opens the standard listener. The configured view counts only for the store that creates the cluster.
   * @param stores  all that PD knows @throws StartupError('addressInUse')
   */
  async prepare(stores: readonly StoreMeta[]): Promise<void> {
    const {
      settings: { standardGrpc, v1Api },
      address,
    } = this.#host
    this.recordedView = stores.length === 0 ? (standardGrpc.initialView ?? v1Api ?? '1') : recordedView(stores)
    if (!standardGrpc.isEnabled || this.addresses.standard !== '') return
    const protocols = this.#protocols('standard')
    const isDefault = standardGrpc.address === ''
    const listener = this.#opened.keep(
      isDefault
        ? await this.#listenByDefault(protocols, stores)
        : await listenOrExplain(standardGrpc.address, '--standard-grpc-addr', protocols),
    )
    const own = isDefault
      ? `${hostOf(address)}:${portOf(listener.address)}`
      : reachableAddress(listener.address, address)
    this.addresses.standard = advertised(standardGrpc.advertiseAddress, own)
  }

  /**
   * Listens on the default standard gRPC port. A taken default must not keep this store from starting, nor take the port of another store
   * on this host that is restarting.
   */
  async #listenByDefault(protocols: Protocols, stores: readonly StoreMeta[]): Promise<GrpcListener> {
    const { env, settings, address } = this.#host
    const host = hostOf(settings.address)
    const port = portOf(settings.address) + secondPortStep
    if (port === secondPortStep) return await listenOrExplain(`${host}:0`, '--standard-grpc-addr', protocols)
    const owner = stores.find(
      store =>
        store.state !== 'tombstone' &&
        [store.address, store.statusAddress, store.labels[grpcAddressLabel]].includes(`${hostOf(address)}:${port}`),
    )
    const found =
      owner !== undefined
        ? new Error(`store ${owner.storeId} uses it`)
        : await listenGrpc(`${host}:${port}`, protocols).catch((error: unknown) => error as Error)
    if (!(found instanceof Error)) return found
    const listener = await listenOrExplain(`${host}:0`, '--standard-grpc-addr', protocols)
    env.log('warn', 'store.grpc-port-unavailable', {
      port,
      reason: found.message,
      address: listener.address,
      advice: 'set server.standard-grpc-addr for a fixed port',
    })
    return listener
  }

  #protocols(port: Port): Protocols {
    const { env, handlers, storeId, clusterId, tls } = this.#host
    const server = this.#opened.keep(
      new LazyGrpc(env, async () => {
        const { storeServices } = await import('../../gateway/kv/store-services.js')
        const v1Keys = v1KeysOf(this.view(port))
        const hidden = v1Keys === undefined ? v1KeysOf(this.view('standard')) : undefined
        // Hide the V1 view's keys only if the cluster has recorded a view. Clients of an earlier release may have data in that keyspace.
        const isHiding = (): boolean => this.recordedView !== undefined
        const destroyRange: StoreGrpcOptions['destroyRange'] = async (from, to) => {
          for (const range of hidden && isHiding()
            ? around(hidden, { start: from, end: to })
            : [{ start: from, end: to }]) {
            await this.#connect().destroyUnchecked(range, destroyTimeoutMs)
          }
        }
        const storeAddresses = async (): Promise<readonly string[]> =>
          (await this.#connect().pd.getStores())
            .filter(({ state }) => state !== 'tombstone')
            .map(store => addressOn(port, store))
        const reservedPrefix = (): Uint8Array => (hidden && isHiding() ? hidden.raw(emptyBytes) : emptyBytes)
        const { external, staging, txnPages, folder } = this.#host
        const { addDiagnostics } = await import('../../health/diagnostics/service.js')
        return addDiagnostics(
          storeServices({
            admission: this.#host.admission,
            coprocessor: this.#host.coprocessor,
            imports: { external, staging, txnPages, reservedPrefix, isInMemory: folder === undefined },
            exports: this.#host.exports,
            logBackup: this.#host.logBackup,
            external,
            feed: this.#host.feed,
            hiddenKeys: () => (isHiding() ? hidden : undefined),
            env,
            handlers: hidden ? hiding(handlers, hidden, isHiding) : handlers,
            storeId,
            slowScore: this.#host.slowScore,
            clusterId,
            destroyRange,
            storeAddresses,
            v1Keys,
            failsOnOverload: this.#host.settings.grpcFailsOnOverload,
            memory: this.#host.settings.grpcMemory,
            ...(tls && {
              tls: {
                dialOptions: (host: string) => tls.credentials.dialOptions(host),
                follow: tls.credentials.follow.bind(tls.credentials),
                problemOf: dialProblem,
              },
            }),
          }),
          this.#host.diagnosed,
        )
      }),
    )
    // The standard view is final only when the store has joined.
    const grpc = (socket: Socket): void =>
      port === 'standard' && storeId() === 0 ? void socket.destroy() : server.accept(socket)
    return { slots: this.#slots, grpc, tls: tls?.acceptor, refusals: refusalLog(env) }
  }

  #connect(): Connection {
    const {
      name,
      log,
      tls,
      settings: { pdAddresses },
    } = this.#host
    return (this.#connection ??= this.#opened.keep(openConnection({ name, log, pdAddresses, tls: tls?.credentials })))
  }

  close(): void {
    this.#opened.close()
  }
}
