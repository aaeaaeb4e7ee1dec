import type { ClientParts } from '../../client/client.js'
import { createPdClient } from '../../client/pd-client.js'
import { LockCleaner } from '../../client/lock-cleaner.js'
import { RowSweeper } from '../../client/table/sweeper.js'
import { defaultPdConfig, type PdMember } from '../../pd/config.js'
import { RemovedMemberError, type PdNode } from '../../pd/pd-node.js'
import type { RaftLinks, RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { ExpiryWorker } from '../../server/pd/expiry-worker.js'
import { GcWorker } from '../../server/pd/gc-worker.js'
import { PdAssembly } from '../../server/pd/pd-assembly.js'
import { RevertedMemberError } from '../../server/pd/member-guard.js'
import { loadStoredState } from '../../pd/stored-state.js'
import { MemberBootstrap } from '../../server/pd/member-bootstrap.js'
import { PdIdentityKeeper } from '../../datadir/pd-identity.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import type { SimDisk } from '../sim-disk.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { NoisyLinks } from './faults/noisy-links.js'
import type { Scene } from './scene.js'
import { describeSettings, drawPdSettings } from './timings.js'

export const pdClientPort = 2379
const pdPeerPort = 2380

interface Group {
  readonly members: readonly PdMember[]
  readonly founderIds?: readonly number[] | undefined
}

/** The machine of a PD member. It assembles the process on each start. */
export class PdHost {
  pd: PdNode | undefined
  links: RaftLinks | undefined
  /** The PD member's id; 0 if the machine is spare or is waiting to join. */
  memberId: number
  /** True if no PD process runs on this machine. */
  isSpare: boolean
  /** The lease in the settings of the current process. */
  leaseMs = 0
  /** Set while the disk holds an earlier copy. The process then exits if it is refused, and nothing restarts it. */
  isReverted = false
  /** The rows that the sweepers of this machine have deleted. */
  expiredRows = 0
  readonly #founders: readonly PdMember[]

  /** @param own  this member, with the id it has if it is a founder */
  constructor(
    readonly world: Scene,
    readonly node: SimNode,
    readonly disk: SimDisk,
    readonly own: PdMember,
  ) {
    this.#founders = world.members.slice(0, world.plan.pds)
    this.isSpare = !this.#founders.includes(own)
    this.memberId = this.isSpare ? 0 : own.memberId
  }

  boot(): void {
    this.pd = this.links = undefined
    const env = this.node.boot()
    if (!this.isSpare)
      this.node.enter(env, () => {
        this.world.watch(
          this.node,
          env,
          this.#start(env).catch((error: unknown) => {
            if (!this.#endsAsReverted(env, error)) throw error
          }),
        )
      })
  }

  #endsAsReverted(env: SimEnv, error: unknown): boolean {
    if (!(error instanceof RevertedMemberError) || !this.isReverted || env.isDead) return false
    this.node.kill('refused as an earlier copy')
    return true
  }

  /** Starts like `karst pd --join` on an empty directory. */
  join(): void {
    this.isSpare = false
    this.boot()
  }

  /** Wipes the disk of a removed member. A later member reuses the name and address. */
  retire(): void {
    this.node.env?.log('info', 'pd.machine-spare', { member: this.memberId })
    this.isSpare = true
    this.memberId = 0
    this.boot()
    this.disk.wipe()
  }

  /** Wipes the disk of a stopped member. Its next process starts from what `recover-pd` has written there, or else joins. */
  loseData(): void {
    this.pd = this.links = undefined
    this.memberId = 0
    this.disk.wipe()
  }

  async #start(env: SimEnv): Promise<void> {
    const { world, disk, node } = this
    const { secret } = world
    const config = drawPdSettings(world.plan, env.random.fork('settings'))
    this.leaseMs = config.leaseMs ?? defaultPdConfig.leaseMs
    if (config !== world.plan.pd) node.note('timings', describeSettings(config))
    const assembly = new PdAssembly({
      env,
      secret,
      worsen: links =>
        new NoisyLinks(
          env,
          (this.links = links),
          world.plan.raft,
          (envelope, to) => {
            world.delayedPdMessages.keep(to, envelope)
            world.guarded(() => {
              world.oracles.onPdSent(node.name, envelope, disk)
            })
          },
          () => world.isHealed,
        ),
    })
    const onFatal = (error: Error): void => {
      if (error instanceof RemovedMemberError) this.retire()
      else if (!this.#endsAsReverted(env, error)) world.fatal(node, env, error)
    }
    const raftLog = disk.openLog(env, onFatal)
    const keeper = new PdIdentityKeeper({ raftLog, folder: undefined, close: () => raftLog.close() })
    const { members, founderIds = this.#founders.map(member => member.memberId) } =
      this.memberId === this.own.memberId ? { members: this.#founders } : await this.#enter(env, keeper, assembly)
    const { name } = node
    const memberId = (assembly.memberId = this.memberId)
    await assembly.listen(`${name}:${pdClientPort}`)
    if (world.members.length > 1) await assembly.listenToPeers(`${name}:${pdPeerPort}`)
    const identity = keeper.load({ name, members: undefined }) ?? { format: 1, name, memberId, members: [] }
    await assembly.admit({ raftLog, keeper, identity, members, state: loadStoredState(raftLog) })
    this.pd = assembly.create({
      name,
      memberId,
      raftLog,
      members,
      founderIds,
      config,
      onFatal,
    })
    assembly.serve()
    this.#runWorkers(env, this.pd, assembly)
    await world.gateway?.servePd(env, `${node.name}:${pdClientPort}`, assembly.handlers)
  }

  /** Joins the group, unless the log shows that it already has. @returns the members and founders from the join */
  async #enter(env: SimEnv, keeper: PdIdentityKeeper, { hello }: PdAssembly): Promise<Group> {
    const {
      own,
      own: { name },
      world: { secret, pdAddresses },
    } = this
    const known = keeper.load({ name, members: undefined })
    const {
      memberId,
      founderIds,
      peers = [],
    } = known !== undefined && known.memberId !== 0
      ? known
      : await new MemberBootstrap({
          ...own,
          env,
          keeper,
          members: [],
          others: pdAddresses,
          isJoining: true,
          clientUrls: () => own.clientUrls,
          isStopped: () => false,
          openChannel: address => openChannel({ env, address, hello, secret }),
        }).run(known)
    this.memberId = memberId
    const others = peers.filter(peer => peer.name !== name).map(peer => ({ ...peer, clientUrls: [] }))
    return { members: [...others, { ...own, memberId }], founderIds }
  }

  #runWorkers(env: SimEnv, node: PdNode, { registry }: PdAssembly): void {
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const open = (address: string): RpcChannel => openChannel({ env, address, hello })
    const parts = (): ClientParts => ({
      env,
      openChannel: open,
      pd: createPdClient({ env, addresses: this.world.pdAddresses, channelFor: open }),
    })
    void new GcWorker({ env, node, openCleaner: () => new LockCleaner(parts()) })
    if (this.world.plan.sweepsRows === true)
      void new ExpiryWorker(node, registry!, () => new RowSweeper(parts(), rows => (this.expiredRows += rows)))
  }
}

export function pdMembers(count: number): readonly PdMember[] {
  return Array.from({ length: count }, (_, at) => ({
    name: `pd-${at + 1}`,
    memberId: at + 1,
    clientUrls: [`http://pd-${at + 1}:${pdClientPort}`],
    peerUrls: [`http://pd-${at + 1}:${pdPeerPort}`],
  }))
}
