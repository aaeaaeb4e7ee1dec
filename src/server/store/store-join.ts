import type { Env } from '../../common/env.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { peerId, regionId, storeId, type StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import type { RaftLog } from '../../engine/api.js'
import { apiLabel } from '../../gateway/store-labels.js'
import { PdRefusedError, PdUnavailableError, type PdClient } from '../../pd/api.js'
import { wrongSecretHint } from '../../transport/auth/handshake.js'
import type { Hello, StoreMeta } from '../../wire/messages.js'
import {
  type BootstrapIntent,
  type IdentityKeeper,
  type StoreIdentity,
  howToReplace,
} from '../../datadir/store-identity.js'
import { loadPdPosition } from '../../datadir/pd-position.js'
import { DataDirError, StartupError } from '../../runtime/process/startup-error.js'
import type { LossConsent } from '../../datadir/loss-consent.js'
import type { RevertGuard, StartFindings } from '../reverts/revert-guard.js'
import { RevertedStoreError } from './reverted-store-error.js'

export interface JoinOptions {
  readonly env: Env
  readonly pd: PdClient
  readonly pdAddresses: readonly string[]
  readonly keeper: IdentityKeeper
  readonly raftLog: RaftLog
  readonly guard: RevertGuard
  /** Set if the store may start even if its folder is an earlier copy. */
  readonly lossConsent?: LossConsent | undefined
  readonly metaOf: (storeId: StoreId) => StoreMeta
  /** Aborts the wait for PD. */
  readonly signal: AbortSignal
  /** A new store requests its id once PD knows this many stores, or after a timeout, so that ids follow the stores' names. */
  readonly registerAfter?: number
  /** A new store serves once PD knows this many stores. A replica created earlier would take the id meant for a late store. */
  readonly serveAfter?: number
  /** Called with the stores that PD knows: before `metaOf` is used, and again when the cluster is known to be bootstrapped. */
  readonly prepare?: (stores: readonly StoreMeta[]) => Promise<void>
  /** Returns the Hello of the node at an address. Default: no probing. */
  readonly probeIdentity?: (address: string) => Promise<Hello | undefined>
}

export interface Joined {
  readonly identity: StoreIdentity
  /** Set if this store must write the cluster's first region before it starts, possibly for a second time. */
  readonly firstRegion: Region | undefined
  /** This start's incarnation, which PD has accepted. */
  readonly incarnation: number
}

/** The store has run from another copy of this folder since the copy was made. */
export class OutdatedCopyError extends DataDirError {
  constructor(id: StoreId, cause: Error) {
    super('storeRefused', `PD rejected store ${id}: ${cause.message}. Use the newer copy.`, howToReplace(id), { cause })
  }
}

const logAgainMs = 10_000
/** The longest wait for other stores. It only makes ids predictable, so it is bounded. */
const othersMsMax = 30_000
const othersPollMs = 10

/**
 * Joins the cluster. A new store gets an id from PD and offers the first region, and PD accepts exactly one store's offer.
 * Every step can be repeated after a crash:
 *
 *   ids from PD ─► identity and intent, durable ─► offer to PD ─► first region, durable ─► intent cleared
 *
 * A store that restarts with an intent offers the same region again, and gets the same response.
 * @throws StartupError
 */
export async function joinCluster(options: JoinOptions): Promise<Joined> {
  return await new Join(options).run()
}

class Join {
  readonly #options: JoinOptions

  constructor(options: JoinOptions) {
    this.#options = options
  }

  async run(): Promise<Joined> {
    const { env, pd, keeper, guard, serveAfter = 0 } = this.#options
    const known = keeper.load()
    const members = await this.#request(() => pd.getMembers())
    if (known !== undefined && known.clusterId !== pd.clusterId) {
      throw new StartupError(
        'clusterMismatch',
        `the data is of store ${known.storeId} of cluster ${known.clusterId}, but PD at ` +
          `${this.#options.pdAddresses.join(', ')} is of cluster ${pd.clusterId}. ` +
          `Check --pd and --data-dir; an empty directory joins this ` +
          'cluster as a new store. If PD was started on an empty directory because it lost its data, stop it, move ' +
          'its directory away, start the stores, and run `karst ctl recover-pd` to rebuild PD from them.',
      )
    }
    guard.witnesses.learnMembers(members)
    if (known !== undefined) await this.#checkForDuplicate(known)
    const findings = known && (await this.#checkForRevert(known))
    await this.#options.prepare?.(await this.#request(() => pd.getStores(true)))
    const identity = known ?? (await this.#takeIdentity())
    const { intent } = keeper
    const firstRegion = intent && (await this.#offer(identity, intent))
    if (intent !== undefined && firstRegion === undefined) await keeper.save(identity, undefined)
    const incarnation = await this.#register(identity, findings)
    if (firstRegion === undefined)
      env.log('info', 'store.registered', { store: identity.storeId, cluster: identity.clusterId })
    if (known === undefined) await this.#waitForOthers(serveAfter)
    return { identity, firstRegion, incarnation }
  }

  /**
   * Refuses to start a copied folder while the original is running, because the copy lacks what the original has promised
   * since. It probes the store's last address in PD: a node there with this id and an incarnation is another process.
   */
  async #checkForDuplicate({ clusterId, storeId: id }: StoreIdentity): Promise<void> {
    const { pd, metaOf, probeIdentity } = this.#options
    const address = (await this.#request(() => pd.getStores(true))).find(store => store.storeId === id)?.address
    if (address === undefined || address === '' || address === metaOf(id).address) return
    const found = await probeIdentity?.(address)
    if (
      found?.role !== 'store' ||
      found.nodeId !== id ||
      found.clusterId !== clusterId ||
      found.incarnation === undefined
    )
      return
    throw new DataDirError(
      'storeRefused',
      `store ${id} is running at ${address}, and this folder is a copy of its data. To move the store ` +
        'here, stop it there and copy the folder again.',
      'To add a store, use an empty --data-dir.',
    )
  }

  /** Refuses a copy from the store's last run, before it registers. PD itself refuses a copy from an earlier run, and a tombstone. */
  async #checkForRevert({ storeId: id }: StoreIdentity): Promise<StartFindings> {
    const { pd, keeper, guard, lossConsent } = this.#options
    const stores = await this.#request(() => pd.getStores(true))
    guard.witnesses.learnStores(id, stores)
    const findings = await guard.checkStart()
    const isLeftToPd =
      keeper.isSupersededBy(findings.incarnation) ||
      !stores.some(store => store.storeId === id && store.state !== 'tombstone')
    if (findings.evidence !== undefined && lossConsent === undefined && !isLeftToPd)
      throw new RevertedStoreError(id, findings.evidence)
    return findings
  }

  async #takeIdentity(): Promise<StoreIdentity> {
    const { env, pd, keeper, registerAfter = 0 } = this.#options
    await this.#waitForOthers(registerAfter)
    // One id per store, so that the stores of a new cluster are numbered 1, 2, 3.
    const identity = { clusterId: pd.clusterId, storeId: storeId(await this.#request(() => pd.allocIds(1))) }
    const isBootstrapped = await this.#request(() => pd.isBootstrapped())
    env.failpoint('join.before-identity')
    // The id is unique, so it also serves as the id of the first region and of its replica.
    await keeper.save(identity, isBootstrapped ? undefined : { regionId: identity.storeId, peerId: identity.storeId })
    env.failpoint('join.after-identity')
    env.log('info', 'store.identity', { store: identity.storeId, cluster: identity.clusterId })
    return identity
  }

  async #waitForOthers(stores: number): Promise<void> {
    const { env, pd } = this.#options
    const untilMs = env.clock.monotonicMs() + othersMsMax
    while (
      stores > 0 &&
      env.clock.monotonicMs() < untilMs &&
      (await this.#request(() => pd.getStores(true))).length < stores
    ) {
      await new Promise<void>(resolve => {
        env.setTimer(othersPollMs, resolve)
      })
    }
  }

  /** @returns the region if PD accepted this store's offer */
  async #offer(identity: StoreIdentity, intent: BootstrapIntent): Promise<Region | undefined> {
    const { env, pd, metaOf } = this.#options
    const region: Region = {
      regionId: regionId(intent.regionId),
      startKey: emptyBytes,
      endKey: emptyBytes,
      epoch: { confVer: 1, version: 1 },
      peers: [{ peerId: peerId(intent.peerId), storeId: identity.storeId, role: 'voter' }],
    }
    const isOurs = await this.#registering(identity, () => pd.bootstrap(metaOf(identity.storeId), region))
    env.failpoint('join.after-offer')
    if (!isOurs) return undefined
    env.log('info', 'store.bootstraps', {
      store: identity.storeId,
      cluster: identity.clusterId,
      region: region.regionId,
    })
    return region
  }

  /** Registers the store's current address and a new incarnation. Nothing is served before that. */
  async #register(identity: StoreIdentity, findings: StartFindings | undefined): Promise<number> {
    const { env, pd, metaOf, keeper, raftLog, guard, lossConsent } = this.#options
    const stores = await this.#request(() => pd.getStores(true))
    checkApi(metaOf(identity.storeId), stores)
    await this.#options.prepare?.(stores)
    guard.witnesses.learnStores(identity.storeId, stores)
    const abandoned = lossConsent && (findings?.incarnation ?? 0)
    const instance = { ...(await keeper.beginIncarnation(env.random, abandoned)), position: loadPdPosition(raftLog) }
    await this.#registering(identity, () => pd.putStore(metaOf(identity.storeId), false, instance))
    await keeper.confirmIncarnation(instance.incarnation)
    // A PD that was rebuilt or put back may accept a copy from an earlier run.
    if (findings?.evidence !== undefined && lossConsent === undefined)
      throw new RevertedStoreError(identity.storeId, findings.evidence)
    if (lossConsent !== undefined) {
      lossConsent.use()
      env.log('warn', 'store.data-loss-accepted', {
        store: identity.storeId,
        isEarlierCopy: findings?.evidence !== undefined,
        advice: 'start the store without --accept-data-loss from now on',
      })
    }
    return instance.incarnation
  }

  async #registering<T>(identity: StoreIdentity, call: () => Promise<T>): Promise<T> {
    const { pd } = this.#options
    try {
      return await this.#request(call)
    } catch (error) {
      if (!(error instanceof PdRefusedError)) throw error
      const stores = await this.#request(() => pd.getStores(true))
      const own = stores.find(store => store.storeId === identity.storeId)
      if (own?.state !== 'tombstone' && error.error.kind === 'InvalidArgument' && error.error.code === 'OutdatedCopy')
        throw new OutdatedCopyError(identity.storeId, error)
      throw own?.state === 'tombstone'
        ? tombstoneError(identity.storeId, error)
        : new StartupError('storeRefused', `PD rejected store ${identity.storeId}: ${error.message}`, { cause: error })
    }
  }

  /** Retries until PD responds, and logs a warning meanwhile. */
  async #request<T>(call: () => Promise<T>): Promise<T> {
    const { env, pdAddresses, signal } = this.#options
    let loggedAtMs = Number.NEGATIVE_INFINITY
    for (;;) {
      try {
        return await call()
      } catch (error) {
        if (signal.aborted) throw new StartupError('stopped', 'stopped while waiting for PD', { cause: error })
        if (!(error instanceof PdUnavailableError)) throw error
        if (error.refusal === 'TooOld') throw new StartupError('clusterTooOld', error.message, { cause: error })
        const nowMs = env.clock.monotonicMs()
        if (nowMs - loggedAtMs < logAgainMs) continue
        loggedAtMs = nowMs
        const hint = error.refusal === 'WrongSecret' ? wrongSecretHint : 'is `karst pd` running there?'
        env.log('warn', 'store.waits-for-pd', { pd: pdAddresses.join(','), reason: error.message, hint })
      }
    }
  }
}

/** All stores must use the same key format, including this store after a restart, or they would not find each other's keys. */
function checkApi({ labels }: StoreMeta, stores: readonly StoreMeta[]): void {
  const own = labels[apiLabel]
  const other = stores.find(store => store.labels[apiLabel] !== own)
  if (other === undefined) return
  throw new StartupError(
    'clusterMismatch',
    `this cluster has ${apiSettings(other.labels[apiLabel])}, and keeps these settings; ` +
      `this store was started with ${apiSettings(own)}. Start it with the same settings as the other stores.`,
  )
}

const apiSettings = (api: string | undefined): string =>
  api === undefined ? 'storage.api-version = 2' : `storage.api-version = 1 and storage.enable-ttl = ${api === '1ttl'}`

export const supersededError = (id: StoreId): StartupError =>
  new DataDirError(
    'storeRefused',
    `store ${id} is now run by another process, which was started from another copy of this folder. ` +
      'Other stores reject this outdated copy.',
    'Remove this folder, or start this node with an empty --data-dir to join under a new id.',
  )

export function tombstoneError(id: StoreId, cause: unknown): StartupError {
  return new DataDirError(
    'storeTombstone',
    `store ${id} was taken out of the cluster permanently and must not come back.`,
    'Start this node with an empty --data-dir to join under a new id.',
    { cause },
  )
}
