import { createPdClient } from '../../client/pd-client.js'
import { LockCleaner } from '../../client/txn/lock-cleaner.js'
import type { PdMember } from '../../pd/config.js'
import type { PdNode } from '../../pd/pd-node.js'
import type { RaftLinks, RpcChannel } from '../../transport/api.js'
import { openChannel } from '../../transport/rpc-channel.js'
import { GcWorker } from '../../server/gc-worker.js'
import { PdAssembly } from '../../server/pd-assembly.js'
import { protocolVersion } from '../../wire/messages.js'
import type { Hello } from '../../wire/messages.js'
import type { SimDisk } from '../sim-disk.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { NoisyLinks } from './noisy-links.js'
import type { Scene } from './scene.js'

export const pdClientPort = 2379
const pdPeerPort = 2380

/** A PD member's machine: what the process is put together from, each time it starts. */
export class PdHost {
  pd: PdNode | undefined
  links: RaftLinks | undefined

  constructor(readonly world: Scene, readonly node: SimNode, readonly disk: SimDisk, readonly memberId: number) {}

  boot(): void {
    this.pd = undefined
    const env = this.node.boot()
    this.node.enter(env, () => { this.world.watch(this.node, env, this.#start(env)) })
  }

  async #start(env: SimEnv): Promise<void> {
    const { world, disk, node, memberId } = this
    const { members, secret } = world
    const assembly = new PdAssembly({
      env, secret, worsen: links => new NoisyLinks(env, this.links = links, world.plan.raft,
        (envelope, to) => {
          world.pdLetters.keep(to, envelope)
          world.guarded(() => { world.oracles.onPdSent(node.name, envelope, disk) })
        }, () => world.isHealed),
    })
    const onFatal = (error: Error): void => { world.fatal(node, env, error) }
    this.pd = assembly.create(
      { name: node.name, memberId, raftLog: disk.openLog(env, onFatal), members, config: world.plan.pd, onFatal })
    await assembly.listen(`${node.name}:${pdClientPort}`)
    if (members.length > 1) await assembly.listenToPeers(`${node.name}:${pdPeerPort}`)
    assembly.serve()
    this.#collectVersions(env, this.pd)
  }

  #collectVersions(env: SimEnv, node: PdNode): void {
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const open = (address: string): RpcChannel => openChannel({ env, address, hello })
    void new GcWorker({
      env, node, openCleaner: () =>
        new LockCleaner({ env, openChannel: open, pd: createPdClient({ env, addresses: this.world.pdAddresses, channelFor: open }) }),
    })
  }
}

export function pdMembers(count: number): readonly PdMember[] {
  return Array.from({ length: count }, (_, at) => ({
    name: `pd-${at + 1}`, memberId: at + 1, clientUrls: [`http://pd-${at + 1}:${pdClientPort}`],
    peerUrls: [`http://pd-${at + 1}:${pdPeerPort}`],
  }))
}
