import type { EarlyAdmission, WaitingRequest } from '../../common/flow/waiting-request.js'
import type { StoreId, Ts } from '../../common/ids.js'
import { nodeLabel } from '../../meta/nodes.js'
import type { Region } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { StorageError } from '../../common/errors.js'
import type { RaftLog } from '../../engine/api.js'
import type { LogBackupHost } from '../../logbackup/store/api.js'
import { IdentityKeeper, type StoreIdentity } from '../../datadir/store-identity.js'
import { RevertedStoreError } from '../../server/store/reverted-store-error.js'
import { OutdatedCopyError } from '../../server/store/store-join.js'
import { StoreAssembly } from '../../server/store/store-assembly.js'
import { surveyHandler } from '../../recovery/store-survey.js'
import type { StoreApi } from '../../store/api.js'
import type { RaftLinks, RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { RangeReads } from '../../txn/api.js'
import type { RaftEnvelope, RpcName, StoreMeta } from '../../wire/messages.js'
import { rowOf } from '../../wire/requests.js'
import { describeMessage } from '../describe-message.js'
import { OracleFailure } from '../failure.js'
import type { SimDisk } from '../sim-disk.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { NoisyLinks } from './faults/noisy-links.js'
import type { Scene } from './scene.js'
import { describeSettings, drawStoreSettings } from './timings.js'

const firstPort = 20_160

/** A signal that never aborts. It is created once, outside any run, because AbortController is Node's own class. */
const never = new AbortController().signal

/** A store's machine, which starts a StoreAssembly on each boot. It is the simulated counterpart of server/store-node. */
export class StoreHost {
  #assembly: StoreAssembly | undefined
  #endedAssembly: StoreAssembly | undefined
  /** The underlying links, without injected faults. */
  links: RaftLinks | undefined
  /** Gives each new store a new port, because PD does not let two stores share an address. */
  #generation = 0
  /** The lease in the settings of the current process. */
  leaseMs = 0
  /** Set while the disk holds an earlier copy. The process then exits if it is refused, and nothing restarts it. */
  isReverted = false
  /** For the next boot only: `--accept-data-loss`. */
  acceptsDataLoss = false
  /** The error with which the last earlier copy was refused. */
  refusal: Error | undefined
  /** Set before the first boot in runs that have a log backup. */
  logBackup: ((env: SimEnv) => LogBackupHost) | undefined
  /** Set before the first boot in runs that query tables: `simulatedQueries`. */
  queries: ((reads: () => RangeReads | undefined) => RpcHandler<'Query'>) | undefined
  /** The CPU time for running a client's request, and for reading it. Default: the plan's time for running it. */
  costs: { readonly runMs: number; readonly readMs: number } | undefined

  /**
   * @param zone  the machine's zone label
   * @param nodeId  the host that the store shares with others, if any
   */
  constructor(
    readonly world: Scene,
    readonly node: SimNode,
    readonly disk: SimDisk,
    readonly zone: string,
    readonly nodeId?: string,
  ) {}

  get store(): StoreApi | undefined {
    return this.#assembly === this.#endedAssembly ? undefined : this.#assembly?.store
  }
  get identity(): StoreIdentity | undefined {
    return this.#assembly?.identity
  }
  get address(): string {
    return `${this.node.name}:${firstPort + this.#generation}`
  }
  safeTs(region: Region): Ts {
    return this.#assembly?.txns?.safeTs(region) ?? tsZero
  }
  safeTsTerm(region: Region): number {
    return this.#assembly?.txns?.safeTsTerm(region) ?? 0
  }

  /** Called when the process has ended. The identity stays available. */
  ended(): void {
    this.#endedAssembly = this.#assembly
  }

  boot(): void {
    this.ended()
    this.node.clock.competesForCores = () => this.world.plan.groupsWrites === true
    const env = this.node.boot()
    this.node.enter(env, () => {
      this.#start(env).catch((error: unknown) => {
        if (!env.isDead || error instanceof OracleFailure) this.#onFatal(env, error)
      })
    })
  }

  #onFatal(env: SimEnv, error: unknown): void {
    const isRefused = error instanceof RevertedStoreError || error instanceof OutdatedCopyError
    if (!isRefused || !this.isReverted || env.isDead) return this.world.fatal(this.node, env, error)
    this.refusal = error
    this.node.kill('refused as an earlier copy')
    this.ended()
  }

  /** Wipes the disk, and with it the store's identity. */
  wipe(): void {
    this.#assembly = undefined
    this.#generation++
    this.disk.wipe()
  }

  async #start(env: SimEnv): Promise<void> {
    const { world, disk, node } = this
    const raftLog = this.#openLog(env)
    const {
      diskFaults: { rot, full },
      disk: { persistChance },
    } = world.plan
    const hasDiskFaults = rot + full > 0 || world.plan.degraded?.includes('fullDisk') === true
    const config = drawStoreSettings(world.plan, env.random.fork('settings'))
    this.leaseMs = config.leaseMs
    if (config !== world.plan.store) node.note('timings', describeSettings(config))
    const keeper = new IdentityKeeper({ raftLog, engine: disk.openEngine(env), folder: undefined })
    const assembly = (this.#assembly = new StoreAssembly({
      env,
      secret: world.secret,
      pdAddresses: world.pdAddresses,
      config,
      keeper,
      raftLog,
      engine: hasDiskFaults ? disk.failingEngine(env, persistChance) : disk.watchedEngine(persistChance),
      ...(hasDiskFaults && { diskSpace: (isFresh?: boolean) => disk.space(world.scheduler.now, isFresh) }),
      logBackup: this.logBackup?.(env),
      signal: never,
      metered: (name, handler) => this.#charging(name, handler, () => this.costs?.runMs ?? world.plan.requestMs),
      metaOf: id => this.#meta(env, id),
      lossConsent: this.acceptsDataLoss ? { use: () => void (this.acceptsDataLoss = false) } : undefined,
      onFatal: error => {
        this.#onFatal(env, error)
      },
      onRefused: (_id, error) => {
        world.fatal(node, env, error)
      },
      onSuperseded: id => {
        world.fatal(node, env, new Error(`store ${id} has been superseded, and has one folder`))
      },
      worsen: links => {
        this.links = links
        return new NoisyLinks(
          env,
          links,
          world.plan.raft,
          (envelope, to) => {
            this.#onSent(envelope, to)
          },
          () => world.isHealed,
          (envelope, to) => world.splitFaults.isLost(envelope.regionId, to),
        )
      },
    }))
    const SurveyStore = surveyHandler(() => {
      const surveyed = assembly.identity && assembly.surveyed()
      return surveyed && { ...surveyed, engine: disk.engine }
    })
    const Query = this.queries?.(() => assembly.txns)
    const handlers: RpcHandlers = Object.fromEntries(
      Object.entries(assembly.handlers).map(([name, handler]) => [
        name,
        this.#charging(name as RpcName, handler as RpcHandler<RpcName>, () => this.costs?.readMs),
      ]),
    )
    await assembly.listen(this.address, { handlers: { ...handlers, SurveyStore, ...(Query && { Query }) } })
    await assembly.join()
    const { storeId, clusterId } = assembly.identity!
    const store = {
      handlers,
      admission: this.#chargingEarly(assembly.admission),
      storeId: () => storeId,
      clusterId: () => clusterId,
    }
    await world.gateway?.serveStore(env, this.address, store)
    if (world.feeds !== undefined) await world.feeds.serveStore(env, this.address, clusterId, assembly.changes!)
  }

  #charging(name: RpcName, handler: RpcHandler<RpcName>, costMs: () => number | undefined): RpcHandler<RpcName> {
    if (rowOf(name).priority === 'exempt') return handler
    return (request, respond, rpc) => {
      const ms = costMs()
      if (ms !== undefined) this.node.charge(ms)
      handler(request, respond, rpc)
    }
  }

  /** A command that the gateway queues unparsed costs as much to read as any other. If it runs, its handler charges for that. */
  #chargingEarly(admission: EarlyAdmission): EarlyAdmission {
    return {
      isBacklogged: isScan => admission.isBacklogged(isScan),
      leads: regionId => admission.leads(regionId),
      redirect: regionId => admission.redirect(regionId),
      isOld: request => admission.isOld(request),
      isOverloaded: placement => admission.isOverloaded(placement),
      report: (placement, counts) => {
        if (this.costs !== undefined) this.node.charge(counts.refused * this.costs.readMs)
        admission.report(placement, counts)
      },
      enqueue: (request, isScan) => {
        const refuse: WaitingRequest['refuse'] = refusal => {
          if (this.costs !== undefined) this.node.charge(this.costs.readMs)
          request.refuse(refusal)
        }
        return admission.enqueue(Object.create(request, { refuse: { value: refuse } }) as WaitingRequest, isScan)
      },
    }
  }

  /** If the log is corrupt, follows the advice in datadir/storage.ts and starts a new store on an empty disk. */
  #openLog(env: SimEnv): RaftLog {
    const { world, disk, node } = this
    const open = (): RaftLog =>
      disk.openLog(env, error => {
        world.fatal(node, env, error)
      })
    try {
      return open()
    } catch (error) {
      if (!(error instanceof StorageError && error.code === 'corruption')) throw error
      node.note('refused', error.message)
      this.wipe()
      return open()
    }
  }

  #onSent(envelope: RaftEnvelope, to: StoreId): void {
    const { world, node } = this
    world.delayedMessages.keep(to, envelope)
    const { regionId, message } = envelope
    if (world.trace.print !== undefined) {
      world.trace.printEvent({
        time: world.scheduler.now,
        node: node.name,
        region: regionId,
        kind: 'send',
        detail: describeMessage(message),
      })
    }
    world.guarded(() => {
      world.oracles.onStoreSent(this, envelope)
    })
  }

  get #labels(): StoreMeta['labels'] {
    const { placement, geo } = this.world.plan
    const ofNode = this.nodeId === undefined ? {} : { [nodeLabel]: this.nodeId }
    return placement === undefined && geo === undefined ? ofNode : { ...ofNode, zone: this.zone }
  }

  #meta(env: SimEnv, storeId: StoreId): StoreMeta {
    return {
      storeId,
      address: this.address,
      statusAddress: '',
      labels: this.#labels,
      version: 'sim',
      state: 'up',
      startedAtWallMs: env.clock.wallMs(),
    }
  }
}
