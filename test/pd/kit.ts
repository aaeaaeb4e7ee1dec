import type { RaftLog } from '../../src/engine/api.js'
import { MemRaftLog } from '../../src/engine/mem-raft-log.js'
import type { RaftLinks, RpcHandlerContext, RpcHandlers } from '../../src/transport/api.js'
import { ownFeatures } from '../../src/wire/features.js'
import type { RaftEnvelope, Requests, RpcName, RpcResult } from '../../src/wire/messages.js'
import type { PdConfig } from '../../src/pd/config.js'
import { createPdNode, type PdNode } from '../../src/pd/pd-node.js'
import { TestEnv, World } from '../world.js'

export { TestEnv, World }

/** A disk that survives its process. What is not synced is lost by a crash, from some point on. */
export class TestDisk {
  syncMs = 1
  segmentBytes = 64 << 20
  #log: MemRaftLog | undefined

  open(env: TestEnv): RaftLog {
    const options = {
      segmentBytes: this.segmentBytes,
      schedule: (run: () => void): void => {
        env.setTimer(this.syncMs * (0.5 + env.world.random()), run)
      },
    }
    if (this.#log === undefined) this.#log = new MemRaftLog(options)
    else this.#log.reopen(options)
    return this.#log
  }

  /** @param keep the share of what was not durable that turns out to be */
  crash(keep: number): void {
    this.#log?.crash(Math.floor(keep * (this.#log.pendingCount + 1)))
  }
}

export interface Member {
  readonly memberId: number
  readonly disk: TestDisk
  env: TestEnv
  node: PdNode | undefined
  wallOffsetMs: number
  /** Of the program that runs there. Absent: today's. */
  features?: bigint
}

/** Some PD members over links that lose, delay and may be cut. */
export class Group {
  readonly members: Member[]
  readonly cut = new Set<string>()
  delayMs = 2
  loss = 0
  /** Messages of these types are lost. */
  readonly lostTypes = new Set<number>()
  /** Added to the delay of the messages to and from these members. */
  readonly extraDelaysMs = new Map<number, number>()
  onSend: ((envelope: RaftEnvelope) => void) | undefined

  constructor(
    readonly world: World,
    count: number,
    readonly config: Partial<PdConfig> = {},
  ) {
    this.members = Array.from({ length: count }, (_, i) => ({
      memberId: i + 1,
      disk: new TestDisk(),
      env: new TestEnv(world, `pd-${i + 1}`),
      node: undefined,
      wallOffsetMs: 1.7e12,
    }))
  }

  start(member: Member): PdNode {
    const env = new TestEnv(this.world, `pd-${member.memberId}`)
    env.clockState.wallOffsetMs = member.wallOffsetMs
    member.env = env
    const node = createPdNode({
      env,
      name: env.name,
      memberId: member.memberId,
      raftLog: member.disk.open(env),
      peerLinks: this.#links(member),
      members: this.members.map(({ memberId }) => ({
        name: `pd-${memberId}`,
        memberId,
        clientUrls: [`http://pd-${memberId}:2379`],
        peerUrls: [`http://pd-${memberId}:2380`],
      })),
      config: this.config,
      ...(member.features !== undefined && { features: member.features }),
      onFatal: error => {
        this.world.errors.push(`${env.name} ${error.stack}`)
      },
    })
    member.node = node
    for (const other of this.members) {
      if (other === member || other.node === undefined) continue
      other.node.onLinkUp(member.memberId, member.features ?? ownFeatures)
      node.onLinkUp(other.memberId, other.features ?? ownFeatures)
    }
    node.start()
    return node
  }

  startAll(): void {
    for (const member of this.members) this.start(member)
  }

  kill(member: Member, keep = this.world.random()): void {
    member.env.isDead = true
    member.node = undefined
    member.disk.crash(keep)
    for (const other of this.members) other.node?.onLinkDown(member.memberId)
  }

  #links(from: Member): RaftLinks {
    return {
      send: (to, envelope) => {
        this.onSend?.(envelope)
        if (this.lostTypes.has(envelope.message.type)) return true
        if (this.cut.has(`${from.memberId}>${to}`) || this.world.random() < this.loss) return true
        this.#deliver(to, envelope)
        return true
      },
      flush: () => {},
    }
  }

  #deliver(to: number, envelope: RaftEnvelope): void {
    const target = this.members[to - 1]!
    const extraMs = this.extraDelaysMs.get(to) ?? this.extraDelaysMs.get(envelope.message.from) ?? 0
    this.world.at(this.world.nowMs + extraMs + this.delayMs * (0.2 + this.world.random()), () => {
      target.env.whenRunning(() => target.node?.onRaft(envelope))
    })
  }

  setWall(member: Member, offsetMs: number): void {
    member.wallOffsetMs = offsetMs
    member.env.clockState.wallOffsetMs = offsetMs
  }

  get leader(): Member | undefined {
    const leaders = this.members.filter(member => member.node?.hasLease === true)
    return leaders.length === 1 ? leaders[0] : undefined
  }

  awaitLeader(): Member {
    const serves = (): boolean => this.leader?.node?.leadership !== undefined && this.leader.node.clusterId !== 0n
    if (!this.world.until(serves)) throw new Error('no leader')
    return this.leader!
  }
}

export interface Asked<N extends RpcName> {
  result: RpcResult<N> | undefined
}

export function ask<N extends RpcName>(
  handlers: RpcHandlers,
  name: N,
  request: Requests[N],
  from: Partial<RpcHandlerContext> = {},
): Asked<N> {
  const asked: Asked<N> = { result: undefined }
  const handler = handlers[name]
  if (handler === undefined) throw new Error(`no handler for ${name}`)
  handler(
    request,
    result => {
      if (asked.result !== undefined) throw new Error(`${name} was answered twice`)
      asked.result = result
    },
    { remote: 'test', role: 'client', nodeId: 0, features: 0n, arrivedAtMs: 0, ...from },
  )
  return asked
}

/** Asks the leader and runs the world until it has answered. */
export function must<N extends RpcName>(
  group: Group,
  name: N,
  request: Requests[N],
  from?: Partial<RpcHandlerContext>,
): RpcResult<N> {
  const asked = ask(group.awaitLeader().node!.server.handlers, name, request, from)
  if (!group.world.until(() => asked.result !== undefined)) throw new Error(`${name} was never answered`)
  return asked.result!
}

export function mustOk<N extends RpcName>(
  group: Group,
  name: N,
  request: Requests[N],
): Extract<RpcResult<N>, { ok: true }>['value'] {
  const result = must(group, name, request)
  if (!result.ok) throw new Error(`${name}: ${JSON.stringify(result.error)}`)
  return result.value
}
