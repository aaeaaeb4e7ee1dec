/** The real store and PD member on virtual cores. Their charges are added at the ports through which they reach the world. */
import type { Env, Network } from '../../../src/common/env.js'
import { IdentityKeeper } from '../../../src/datadir/store-identity.js'
import { MemEngine } from '../../../src/engine/mem-engine.js'
import { MemRaftLog } from '../../../src/engine/mem-raft-log.js'
import { nodeLabel } from '../../../src/meta/nodes.js'
import { versionRules } from '../../../src/mvcc/gc.js'
import type { PdConfig, PdMember } from '../../../src/pd/config.js'
import { clusterSecretOf } from '../../../src/security/cluster-secret.js'
import { GcWorker } from '../../../src/server/pd/gc-worker.js'
import { PdAssembly } from '../../../src/server/pd/pd-assembly.js'
import { StoreAssembly } from '../../../src/server/store/store-assembly.js'
import type { StoreConfig } from '../../../src/store/api.js'
import type { RaftLinks, RpcHandler } from '../../../src/transport/api.js'
import type { RpcName } from '../../../src/wire/messages.js'
import { countReceived, countSent } from '../messages.js'
import { workOfRequest, type Server, type Work } from './charges.js'
import type { VirtualCore } from './virtual-core.js'

export const clientPrefix = 'client-'
export const syncMs = 0.5
/** The delay of what the engine does on its own threads. */
const engineMs = 0.1
const timersMs = 100
const secret = clusterSecretOf('the secret of the simulated cluster')
const never = new AbortController().signal

export const addressOf = (url: string): string => new URL(url).host

export interface StorePlan {
  readonly node: string
  readonly port: number
  readonly pdAddresses: readonly string[]
  readonly config: StoreConfig
  readonly onFatal: (error: Error) => void
}

export async function startStore(core: VirtualCore, plan: StorePlan): Promise<StoreAssembly> {
  const { pdAddresses, config, onFatal } = plan
  const env = core.start(network => chargedAccepts(core, chargedDials(core, network)))
  const address = `${core.name}:${plan.port}`
  const raftLog = openLog(core)
  const engine = new MemEngine({ defer: run => core.post(engineMs, run), versions: versionRules })
  const assembly = new StoreAssembly({
    env,
    secret,
    pdAddresses,
    config,
    keeper: new IdentityKeeper({ raftLog, engine, folder: undefined }),
    raftLog,
    engine,
    signal: never,
    metered: (name, handler) => chargedHandler(core, workOfRequest('store', name), handler),
    worsen: links => chargedLinks(core, links),
    metaOf: storeId => ({
      storeId,
      address,
      statusAddress: '',
      labels: { [nodeLabel]: plan.node },
      version: 'sim',
      state: 'up',
      startedAtWallMs: env.clock.wallMs(),
    }),
    onFatal,
    onRefused: (_id, error) => onFatal(error),
    onSuperseded: id => onFatal(new Error(`store ${id} has been superseded`)),
  })
  chargeTimers(core, env, 'store')
  await assembly.listen(address)
  await assembly.join()
  return assembly
}

export interface MemberPlan {
  readonly own: PdMember
  readonly members: readonly PdMember[]
  readonly config: Partial<PdConfig>
  readonly onTimestamps: (count: number) => void
  readonly onFatal: (error: Error) => void
}

export async function startMember(core: VirtualCore, plan: MemberPlan): Promise<void> {
  const { own, members, config, onTimestamps, onFatal } = plan
  const env = core.start(network => chargedDials(core, network))
  const assembly = new PdAssembly({ env, secret, hasEvents: true, worsen: links => chargedLinks(core, links) })
  const node = assembly.create({
    name: own.name,
    memberId: own.memberId,
    raftLog: openLog(core),
    members,
    founderIds: members.map(member => member.memberId),
    config,
    onFatal,
  })
  const Tso: RpcHandler<'Tso'> = (request, respond, rpc) => {
    onTimestamps(request.count)
    assembly.handlers.Tso!(request, respond, rpc)
  }
  const handlers = Object.entries({ ...assembly.handlers, Tso }).map(
    ([name, handler]) =>
      [name, chargedHandler(core, workOfRequest('pd', name), handler as RpcHandler<RpcName>)] as const,
  )
  chargeTimers(core, env, 'pd')
  // PD is mostly idle, and waking up costs more than a timestamp. A saturated PD no longer pays for that.
  core.onWake = () => core.spend('pdWake')
  await assembly.listen(addressOf(own.clientUrls[0]!), Object.fromEntries(handlers))
  await assembly.listenToPeers(addressOf(own.peerUrls[0]!))
  assembly.serve()
  void new GcWorker({ env, node, openCleaner: assembly.openLockCleaner })
}

/** The disk does one sync at a time, and the appends that wait share the next one. Like the metric, the charge counts appends. */
function openLog(core: VirtualCore): MemRaftLog {
  let startsAtMs = -Infinity
  return new MemRaftLog({
    schedule: onDurable => {
      core.spend('sync')
      const nowMs = core.clock.monotonicMs()
      if (nowMs >= startsAtMs) startsAtMs = Math.max(nowMs, startsAtMs + syncMs)
      core.post(startsAtMs + syncMs - nowMs, onDurable)
    },
  })
}

function chargeTimers(core: VirtualCore, env: Env, server: Server): void {
  env.setTimer(timersMs, () => {
    core.spend(`${server}Second`, timersMs / 1_000)
    chargeTimers(core, env, server)
  })
}

function chargedHandler(core: VirtualCore, work: Work | undefined, handler: RpcHandler<RpcName>): RpcHandler<RpcName> {
  if (work === undefined) return handler
  return (request, respond, rpc) => {
    core.spend(work)
    handler(request, respond, rpc)
  }
}

const chargedLinks = (core: VirtualCore, links: RaftLinks): RaftLinks => ({
  send: (to, envelope) => {
    core.spend('raftMessage')
    return links.send(to, envelope)
  },
  flush: () => links.flush(),
  isReplicating: () => links.isReplicating?.() === true,
  redial: to => links.redial?.(to),
})

/** Whatever a server sends to another one costs a frame, so traffic outside Raft that grew with the cluster would show too. */
const chargedDials = (core: VirtualCore, network: Network): Network => ({
  ...network,
  dial: (address, handler) => countSent(network.dial(address, handler), () => core.spend('frame')),
})

const chargedAccepts = (core: VirtualCore, network: Network): Network => ({
  ...network,
  listen: (address, accept) =>
    network.listen(address, connection => {
      if (!connection.remote.startsWith(clientPrefix)) return accept(countSent(connection, () => core.spend('frame')))
      const charge = (): void => core.spend('clientMessage')
      return countReceived(accept(countSent(connection, charge)), charge)
    }),
})
