import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { PdClient } from '../pd/api.js'
import { isPaused, isReady, type NodeProcess, type ProcessCluster } from './process-cluster.js'
import { patienceMs, sleep, waitFor } from './waiting.js'

export const tsoFaultKinds = ['kill', 'clock', 'pause', 'transfer', 'kill-all', 'partition'] as const
export type TsoFaultKind = (typeof tsoFaultKinds)[number]

export interface TsoFault {
  readonly kind: TsoFaultKind
  readonly leader: string
  /** The fault verifiably took effect. */
  readonly bit: boolean
  /** The time from the fault to the first timestamp that was requested after it. */
  readonly backMs: number
}

const clockOffsetsMs = [-3_600_000, -5_000, -500, 500, 5_000, 3_600_000]

/**
 * Preloaded into each member, because karst has no way to set its clock. On SIGUSR2 it reads a wall-clock offset from a file in
 * the cluster's folder, and removes the file as confirmation.
 */
const clockShim = `
  import { readFileSync, rmSync } from 'node:fs'
  const [now, file] = [Date.now, process.env.HOME + '/clock-' + process.pid]
  let offsetMs = 0
  Date.now = () => now() + offsetMs
  process.on('SIGUSR2', () => { offsetMs = Number(readFileSync(file, 'utf8')); rmSync(file) })`

export const settableClocks = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(clockShim)}` }

/** Injects one fault at a time into PD's leader, and waits until timestamps are served again. Needs relays and `settableClocks`. */
export class TsoNemesis {
  constructor(
    readonly cluster: ProcessCluster,
    readonly pd: PdClient,
    readonly random: () => number,
  ) {}

  /** Waits until all members are ready voters. @returns the leader */
  async settled(): Promise<NodeProcess> {
    const { members } = this.cluster
    return await waitFor(
      'all members of PD',
      patienceMs,
      async () => {
        for (const member of members) if (!(await isReady(member))) return undefined
        const voters = (await this.pd.getMembers()).filter(member => member.role === 'voter')
        const leader = voters.find(member => member.isLeader)
        return voters.length === members.length ? members.find(node => `pd-${node.index}` === leader?.name) : undefined
      },
      50,
    )
  }

  async inflict(kind: TsoFaultKind, leader: NodeProcess): Promise<TsoFault> {
    const { cluster, pd } = this
    const struckAtMs = performance.now()
    const bit = await this.#strike(kind, leader)
    await waitFor(`a timestamp after ${kind}`, patienceMs, () => pd.tso(1))
    const backMs = Math.round(performance.now() - struckAtMs)
    // Keeps the old leader paused or partitioned a little longer, so that it gets requests sent after its successor took over.
    if (kind === 'pause' || kind === 'partition') await sleep(200)
    cluster.relays.heal()
    cluster.resume(leader)
    cluster.launch(leader)
    return { kind, leader: `pd-${leader.index}`, bit, backMs }
  }

  async #strike(kind: TsoFaultKind, leader: NodeProcess): Promise<boolean> {
    const { cluster, pd } = this
    switch (kind) {
      case 'kill':
        return await cluster.kill(leader)
      case 'pause':
        cluster.pause(leader)
        return await waitFor('the pause', patienceMs, () => isPaused(leader) || undefined)
      case 'partition':
        return await this.#isolate(leader)
      case 'clock':
        return (await Promise.all(cluster.members.map(node => this.#setClock(node)))).every(Boolean)
      case 'transfer': {
        const { memberId } = this.#pick((await pd.getMembers()).filter(member => !member.isLeader))
        return await waitFor('the transfer', patienceMs, () => pd.transferPdLeader(memberId).then(() => true))
      }
      case 'kill-all': {
        const killed = await Promise.all(cluster.members.map(node => cluster.kill(node)))
        for (const node of cluster.members) cluster.launch(node)
        return killed.every(Boolean)
      }
    }
  }

  /** Partitions the leader from the other members until one of them leads. Clients still reach it. */
  async #isolate(leader: NodeProcess): Promise<boolean> {
    const { cluster, pd } = this
    const { memberId, peerUrls } = await waitFor('the members of PD', patienceMs, async () =>
      (await pd.getMembers()).find(member => member.name === `pd-${leader.index}`),
    )
    cluster.relays.isolate({ address: new URL(peerUrls[0]!).host, nodeId: memberId })
    await waitFor('bytes that are held up', patienceMs, () => cluster.relays.hadEffect || undefined)
    return await waitFor(
      'another leader of PD',
      patienceMs,
      async () => (await pd.getMembers()).some(member => member.isLeader && member.memberId !== memberId) || undefined,
    )
  }

  async #setClock({ child }: NodeProcess): Promise<boolean> {
    const file = join(this.cluster.folder, `clock-${child?.pid}`)
    writeFileSync(file, `${this.#pick(clockOffsetsMs)}`)
    child?.kill('SIGUSR2')
    return await waitFor('the clock is set', patienceMs, () => !existsSync(file) || undefined)
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.random() * list.length)]!
  }
}
