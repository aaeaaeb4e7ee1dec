import type { LogOp } from '../../../engine/log-records.js'
import type { Entry } from '../../../raft/types.js'
import type { PeerInfo } from '../../../wire/messages.js'
import { OracleFailure } from '../../failure.js'
import type { Nemesis } from '../../faults.js'
import type { SimRandom } from '../../random.js'
import type { Scheduler } from '../../scheduler.js'
import type { SimDisk } from '../../sim-disk.js'
import type { SimNode } from '../../sim-env.js'

/** The mean interval between faults of each kind, in ms; 0 for never. */
export interface DiskFaultPlan {
  /** A block of the engine's files is corrupted. */
  readonly rot: number
  /** Bits flip in the durable part of the Raft log. Both the running process and the next one see the damage. */
  readonly log: number
  /** Another program fills the disk for a while. */
  readonly full: number
}

interface Machine {
  readonly node: SimNode
  readonly disk: SimDisk
  readonly store: { peers(regionId: number): readonly PeerInfo[] } | undefined
}

export interface DiskScene {
  readonly plan: { readonly diskFaults: DiskFaultPlan; readonly store: { readonly reserveDiskBytes: number } }
  readonly scheduler: Scheduler
  readonly nemesis: Nemesis
  readonly storeHosts: readonly Machine[]
  readonly clients: readonly { putAllIfAbsent(): void }[]
  /** True if the cluster would keep every acknowledged write without this machine's data. */
  mayWipe(node: SimNode): boolean
}

/** The longest time that a process keeps running with an unreadable log. */
const brokenLogMs = 300
/** Grace period for writes that were already in flight when the store measured its disk. */
const underWayMs = 200
const retryMeanMs = 30
const compactionMeanMs = 2_000

/**
 * Injects corruption and full disks. Only one replica of a region is damaged at a time, so no acknowledged write may be lost. A
 * corrupt row costs its replica, a corrupt log costs its store, and a full disk only refuses writes.
 */
export class DiskFaults {
  /** The index of the empty entry that a full disk has accepted, by replica and term. */
  readonly #emptyEntries = new Map<string, number>()
  #isStopped = false

  constructor(
    readonly scene: DiskScene,
    readonly random: SimRandom,
  ) {}

  start(): void {
    const { rot, log, full } = this.scene.plan.diskFaults
    this.#every('rot', rot, host => (this.scene.mayWipe(host.node) ? this.#corrupt(host) : undefined))
    this.#every('badLog', log, host => (this.scene.mayWipe(host.node) ? this.#breakLog(host) : undefined))
    this.#every('diskFull', full, host => this.#fill(host))
  }

  heal(): void {
    this.#isStopped = true
    for (const { node, disk } of this.scene.storeHosts) {
      if (disk.isLogDamaged) this.scene.nemesis.kill(node, false)
      disk.free()
      disk.rot?.heal()
    }
  }

  /** A fault that is not possible yet is retried soon: under load, the moments at which every replica is up to date are short. */
  #every(kind: string, meanMs: number, strike: (host: Machine) => string | undefined, isRetry = false): void {
    if (meanMs === 0) return
    const { scheduler, nemesis, storeHosts } = this.scene
    scheduler.after(this.random.exponential(isRetry ? retryMeanMs : meanMs), () => {
      if (this.#isStopped) return
      const host = this.random.pick(storeHosts)!
      const what = strike(host)
      if (what !== undefined) {
        nemesis.count(kind)
        nemesis.note(kind, `${host.node.name}: ${what}`)
      }
      this.#every(kind, meanMs, strike, what === undefined && !host.disk.isFull)
    })
  }

  /** Conditional writes may meet the damage at once. A compaction finds it later, or it would block all further corruption. */
  #corrupt({ disk: { rot } }: Machine): string | undefined {
    const what = rot?.spoil(this.random)
    if (what === undefined) return undefined
    this.scene.scheduler.after(this.random.exponential(compactionMeanMs), () => {
      rot?.compact()
    })
    if (this.random.chance(0.5)) this.scene.clients[0]?.putAllIfAbsent()
    return what
  }

  #breakLog({ node, disk }: Machine): string {
    disk.isLogDamaged = true
    const { env } = node
    this.scene.scheduler.after(this.random.float() * brokenLogMs, () => {
      if (node.env === env) this.scene.nemesis.kill(node, this.random.chance(0.5))
    })
    return 'entries cannot be read'
  }

  /** Below the reserve a store refuses writes, and below a quarter of it also replicated entries. */
  #fill({ disk }: Machine): string | undefined {
    if (disk.isFull) return undefined
    const {
      scheduler,
      plan: {
        store: { reserveDiskBytes },
      },
    } = this.scene
    const ms = this.random.between(500, 7_000)
    const isEngineFull = this.random.chance(0.3)
    disk.fill(Math.floor(reserveDiskBytes * this.random.pick([0.9, 0.1])!), isEngineFull ? scheduler.now + ms : 0)
    scheduler.after(ms, () => {
      disk.free()
    })
    return `${disk.availableBytes} bytes are free for ${ms.toFixed(0)} ms${isEngineFull ? ', the engine finds no room' : ''}`
  }

  /** A full follower accepts a new leader's empty entry, so at most one for each term. */
  #isOnlyEmptyEntry(replica: string, { data, term, index }: Entry): boolean {
    if (data.length > 0) return false
    const key = `${replica} ${term}`
    if (!this.#emptyEntries.has(key)) this.#emptyEntries.set(key, index)
    return this.#emptyEntries.get(key) === index
  }

  /** Checks that a store whose last poll found its disk nearly full appends no entries as a follower. */
  onLog(disk: SimDisk, ops: readonly LogOp[]): void {
    const {
      scheduler,
      storeHosts,
      plan: {
        store: { reserveDiskBytes },
      },
    } = this.scene
    const { reportedSpace: space } = disk
    if (space === undefined || space.bytes >= reserveDiskBytes / 4 || scheduler.now < space.since + underWayMs) return
    if (disk.stalledUntil > space.since) return
    const host = storeHosts.find(one => one.disk === disk)
    for (const op of ops) {
      if (op.kind !== 'entries' || ops.some(one => one.kind === 'reset' && one.regionId === op.regionId)) continue
      if (op.entries.every(entry => this.#isOnlyEmptyEntry(`${disk.name} ${op.regionId}`, entry))) continue
      const info = host?.store?.peers(op.regionId)[0]
      if (info === undefined || info.role === 'leader') continue
      throw new OracleFailure(
        'a disk that is nearly full takes no entries of others',
        'sim/cluster/faults/disk-faults.ts',
        `${disk.name} has reported ${space.bytes} free bytes since ${space.since.toFixed(0)}`,
        [op.regionId],
      )
    }
  }
}
