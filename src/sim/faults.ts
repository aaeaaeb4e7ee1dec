import { partition, partitionShapes, type LinkQuality, type Links, type PartitionShape } from './links.js'
import type { SimRandom } from './random.js'
import type { Scheduler } from './scheduler.js'
import type { SimDisk } from './sim-disk.js'
import type { SimNode } from './sim-env.js'

/** Faults that occur at random times. Rates are per simulated second, and 0 turns a fault off. */
export interface FaultRates {
  readonly kill: number
  readonly powerLoss: number
  readonly killAll: number
  readonly pause: number
  readonly partition: number
  readonly reset: number
  readonly clog: number
  readonly slowDisk: number
  readonly syncFailure: number
  readonly wipe: number
  readonly wallJump: number
  /** A node is paused, and resumes while partitioned from the others. */
  readonly sleepAlone: number
  /** A leader is partitioned while its wall clock steps back, so that almost no wall time passes for it. */
  readonly lostInTime: number
  /** PD's leader is paused, partitioned or killed, and its wall clock is set back. */
  readonly pdLeader: number
}
export type FaultKind = keyof FaultRates

export interface FaultPlan {
  readonly rates: FaultRates
  /** The mean time until a killed node restarts. */
  readonly downMeanMs: number
  readonly pauseMeanMs: number
  readonly partitionMeanMs: number
  readonly links: LinkQuality
  readonly diskSyncMeanMs: number
  readonly flushMeanMs: number
  /** Monotonic clocks run at a rate of 1 ± `driftMax`. */
  readonly driftMax: number
  /** The probability that hitting a fail-point kills the process. */
  readonly failpointKill: number
  /** The probability that a single-node fault targets a leader. */
  readonly aim: number
  /** The probability and mean delay of a fault on a newly elected leader, to provoke figure 8 of the Raft paper. */
  readonly churn: number
  readonly churnMeanMs: number
  /** The probability that a process is killed at a state transition (`onStep`). It is reduced for frequent transitions. */
  readonly steps: number
}

/** Swarm testing: picks which faults are on, and then their rates. Running all faults at once hides bugs that need calm periods. */
export function drawFaults(random: SimRandom): FaultPlan {
  const quiet = random.chance(0.06)
  // A separate random stream for faults that were added later, so that existing seeds keep their other values.
  const later = random.fork('later')
  const laterRate = (probability: number, low: number, high: number): number =>
    !quiet && later.chance(probability) ? Number(later.between(low, high).toFixed(3)) : 0
  const on = (probability: number): boolean => !quiet && random.chance(probability)
  const rate = (probability: number, low: number, high: number): number => {
    const chosen = random.between(low, high)
    return on(probability) ? Number(chosen.toFixed(3)) : 0
  }
  return {
    rates: {
      kill: rate(0.5, 0.05, 0.6),
      powerLoss: rate(0.4, 0.05, 0.5),
      killAll: rate(0.15, 0.01, 0.06),
      pause: rate(0.35, 0.05, 0.4),
      partition: rate(0.5, 0.05, 0.5),
      reset: rate(0.3, 0.1, 1),
      clog: rate(0.3, 0.05, 0.5),
      slowDisk: rate(0.35, 0.05, 0.4),
      syncFailure: rate(0.2, 0.02, 0.15),
      wipe: rate(0.2, 0.01, 0.06),
      wallJump: rate(0.3, 0.05, 0.5),
      sleepAlone: rate(0.3, 0.03, 0.3),
      lostInTime: laterRate(0.25, 0.2, 0.6),
      pdLeader: laterRate(0.3, 0.05, 0.3),
    },
    downMeanMs: Math.round(random.between(100, 4_000)) * (later.chance(0.2) ? 4 : 1),
    pauseMeanMs: Math.round(random.between(100, 3_000)),
    partitionMeanMs: Math.round(random.between(300, 5_000)),
    links: {
      delayMinMs: 0.05,
      delayMeanMs: Number((on(0.3) ? random.between(1, 60) : random.between(0.1, 1)).toFixed(2)),
      loss: on(0.35) ? Number(random.between(0.001, 0.25).toFixed(3)) : 0,
      duplicate: on(0.35) ? Number(random.between(0.01, 0.3).toFixed(3)) : 0,
      reorder: on(0.35) ? Number(random.between(0.01, 0.3).toFixed(3)) : 0,
      reorderMs: Math.round(random.between(5, 1_500)),
    },
    diskSyncMeanMs: Number((on(0.3) ? random.between(5, 40) : random.between(0.1, 2)).toFixed(2)),
    flushMeanMs: Math.round(random.between(1, 80)),
    driftMax: on(0.4) ? Number(random.between(0, 0.04).toFixed(3)) : 0,
    failpointKill: on(0.25) ? Number(random.between(0.0005, 0.01).toFixed(4)) : 0,
    aim: on(0.5) ? random.pick([0.3, 0.6, 0.9])! : 0,
    churn: on(0.3) ? random.pick([0.3, 0.7, 1])! : 0,
    churnMeanMs: random.pick([3, 30, 300])!,
    steps: !quiet && later.chance(0.35) ? later.pick([0.03, 0.1, 0.25])! : 0,
  }
}

/** What the Nemesis acts on. */
export interface FaultTargets {
  readonly nodes: readonly SimNode[]
  readonly links: Links
  diskOf(node: SimNode): SimDisk | undefined
  /** True if the cluster can recover from losing this node's disk now. */
  mayWipe(node: SimNode): boolean
  restart(node: SimNode): void
  wipe(node: SimNode): void
  resetConnections(node: SimNode): void
  /** A node that currently claims to lead. */
  leading(): SimNode | undefined
  /** PD's leader, if there is one. */
  leadingPd(): SimNode | undefined
  /** Other machines that a partition may cut off, i.e. clients. */
  readonly bystanders: readonly string[]
}

/** Injects faults at random times until it is stopped. Every fault ends by itself or in `heal()`. */
export class Nemesis {
  #phase: 'birth' | 'faults' | 'over' = 'birth'
  /** The number of kills left to inject during the cluster's bootstrap. */
  #bootstrapKills = 0
  readonly counts = new Map<string, number>()
  readonly #passed = new Map<string, number>()

  constructor(
    readonly plan: FaultPlan,
    readonly targets: FaultTargets,
    readonly scheduler: Scheduler,
    readonly random: SimRandom,
    readonly note: (kind: string, detail: string) => void,
  ) {}

  /** Counts an injected fault for the run's outcome. */
  count(kind: string): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1)
  }

  duringBootstrap(kills: number): void {
    this.#bootstrapKills = kills
  }

  get #isStopped(): boolean {
    return this.#phase !== 'faults'
  }

  start(): void {
    this.#phase = 'faults'
    this.#bootstrapKills = 0
    this.targets.links.quality = this.plan.links
    for (const node of this.targets.nodes) {
      const disk = this.targets.diskOf(node)
      if (disk !== undefined) {
        disk.quality = { ...disk.quality, syncMeanMs: this.plan.diskSyncMeanMs, flushMeanMs: this.plan.flushMeanMs }
      }
      node.clock.setRate(1 + (this.random.float() * 2 - 1) * this.plan.driftMax)
    }
    for (const [kind, rate] of Object.entries(this.plan.rates) as [FaultKind, number][]) {
      if (rate > 0) this.#scheduleNext(kind, rate)
    }
  }

  /** Stops injecting faults. Existing ones remain until `heal()`. */
  stop(): void {
    this.#phase = 'over'
  }

  heal(): void {
    this.stop()
    this.targets.links.heal()
    for (const node of this.targets.nodes) {
      const disk = this.targets.diskOf(node)
      if (disk !== undefined) {
        disk.stuckUntil = 0
        disk.failNextSync = false
        disk.stalledUntil = 0
        disk.quality = { ...disk.quality, syncMeanMs: 0.5, flushMeanMs: 4, stallChance: 0, slowReadChance: 0 }
      }
      node.thaw()
      node.resume()
      if (!node.isAlive) this.targets.restart(node)
    }
  }

  #scheduleNext(kind: FaultKind, rate: number): void {
    this.scheduler.after(this.random.exponential(1_000 / rate), () => {
      if (this.#isStopped) return
      const what = this.#strike(kind)
      if (what !== undefined) {
        this.count(kind)
        this.note(kind, what)
      }
      this.#scheduleNext(kind, rate)
    })
  }

  #strike(kind: FaultKind): string | undefined {
    const aimed = this.plan.aim > 0 && this.random.chance(this.plan.aim) ? this.targets.leading() : undefined
    const node = aimed ?? this.random.pick(this.targets.nodes)!
    switch (kind) {
      case 'kill':
        return this.kill(node, false)
      case 'powerLoss':
        return this.kill(node, true)
      case 'killAll': {
        for (const one of this.targets.nodes) this.kill(one, true)
        return 'all'
      }
      case 'pause':
        return this.#pause(node)
      case 'partition':
        return this.#partition(aimed)
      case 'sleepAlone':
        return this.#sleepAlone(this.targets.leading() ?? node)
      case 'reset':
        this.targets.resetConnections(node)
        return node.name
      case 'clog':
        return this.#clog(node)
      case 'slowDisk':
        return this.#slowDisk(node)
      case 'syncFailure': {
        const disk = this.targets.diskOf(node)
        if (disk === undefined) return undefined
        disk.failNextSync = true
        return node.name
      }
      case 'wipe':
        return this.#wipe(node)
      case 'wallJump':
        return this.#jump(node)
      case 'lostInTime':
        return this.#loseInTime(this.targets.leading())
      case 'pdLeader':
        return this.#strikePd()
      default:
        return undefined
    }
  }

  /** Kills the node and schedules its restart. */
  kill(node: SimNode, power: boolean, downMeanMs?: number): string | undefined {
    if (!node.isAlive) return undefined
    node.kill(power ? 'power loss' : 'kill', power ? 'off' : 'on')
    const lost = this.targets.diskOf(node)?.crash(power)
    this.#restartLater(node, downMeanMs)
    return `${node.name}${lost === undefined ? '' : ` kept ${lost.kept} of ${lost.pending} un-synced`}`
  }

  /** Like `kill`, for a targeted fault: the trace gets an event of this `kind`. */
  killFor(kind: string, node: SimNode, power: boolean, downMeanMs: number): void {
    const what = this.kill(node, power, downMeanMs)
    if (what !== undefined) this.note(kind, what)
  }

  /** Kills the processes of one host, and restarts them together. */
  killHost(nodes: readonly SimNode[], power: boolean, downMs: number): void {
    for (const node of nodes.filter(one => one.isAlive)) {
      node.kill(power ? 'power loss' : 'kill', power ? 'off' : 'on')
      this.targets.diskOf(node)?.crash(power)
      this.#restartAfter(node, downMs)
    }
    this.count('host')
    this.note(
      'host',
      `${power ? 'power loss' : 'kill'} of ${nodes.map(node => node.name).join(' ')} for ${downMs.toFixed(0)} ms`,
    )
  }

  /** Handles a node that exited by itself, after a failed sync or at a fail-point. */
  ended(node: SimNode): void {
    const lost = this.targets.diskOf(node)?.crash(false)
    this.note('ended', `${node.name}${lost === undefined ? '' : ` kept ${lost.kept} of ${lost.pending} un-synced`}`)
    this.#restartLater(node)
  }

  /** Called when a node has just become a leader. */
  onLeader(node: SimNode): void {
    if (this.#isStopped || this.plan.churn === 0 || !this.random.chance(this.plan.churn)) return
    const strike = this.random.pick(['kill', 'powerLoss', 'pause', 'partition'] as const)!
    this.scheduler.after(this.random.exponential(this.plan.churnMeanMs), () => {
      if (this.#isStopped) return
      const what =
        strike === 'pause'
          ? this.#pause(node)
          : strike === 'partition'
            ? this.#partition(node)
            : this.kill(node, strike === 'powerLoss')
      if (what === undefined) return
      this.count('churn')
      this.note('churn', `${strike} ${what}`)
    })
  }

  /**
   * Called at a state transition of a region, a store or PD: a log line, a fail-point, or a log record other than entries.
   * Uniformly random kills almost never land between two such steps. The engine may be flushed just before the kill.
   */
  onStep(node: SimNode, step: string): void {
    const isBirth = this.#bootstrapKills > 0
    if (!isBirth && (this.#isStopped || this.plan.steps === 0)) return
    const passed = (this.#passed.get(step) ?? 0) + 1
    this.#passed.set(step, passed)
    if (!this.random.chance(isBirth ? 0.1 : this.plan.steps * Math.min(1, 4 / passed))) return
    const { env } = node
    this.scheduler.after(this.random.pick([0, 0.3, 3, 30])! * this.random.float(), () => {
      if (node.env !== env || (this.#isStopped && this.#bootstrapKills === 0)) return
      if (isBirth) this.#bootstrapKills--
      if (this.random.chance(0.4)) this.targets.diskOf(node)?.persist()
      const what = this.kill(node, this.random.chance(0.6), this.random.chance(0.5) ? 50 : undefined)
      if (what === undefined) return
      this.count('step')
      this.note('step', `${step}: ${what}`)
    })
  }

  #restartLater(node: SimNode, meanMs = this.plan.downMeanMs): void {
    this.#restartAfter(node, 10 + this.random.exponential(meanMs))
  }

  #restartAfter(node: SimNode, ms: number): void {
    this.scheduler.after(ms, () => {
      if (this.#phase !== 'over' && !node.isAlive) this.targets.restart(node)
    })
  }

  #pause(node: SimNode): string | undefined {
    if (!node.isAlive || node.isPaused) return undefined
    node.pause()
    const ms = this.random.exponential(this.plan.pauseMeanMs)
    this.scheduler.after(ms, () => {
      node.resume()
    })
    return `${node.name} ${ms.toFixed(0)} ms`
  }

  #jump(node: SimNode): string {
    const most = this.random.pick([400, 1_000, 2_000, 5_000, 3_600_000])!
    const by = Math.round((this.random.float() * 2 - 1.2) * most)
    node.clock.jumpWall(by)
    return `${node.name} ${by} ms`
  }

  /** Pauses a node and partitions it for longer than the pause, so that it resumes with stale state and handles the queued requests. */
  #sleepAlone(node: SimNode): string | undefined {
    if (!node.isAlive || node.isPaused || this.targets.links.cutCount > 0) return undefined
    const asleepMs = this.random.between(300, 4_000)
    node.pause()
    this.scheduler.after(asleepMs, () => {
      node.resume()
    })
    const cutAfterMs = this.random.exponential(30)
    const cutMs = asleepMs + this.random.exponential(600)
    this.scheduler.after(cutAfterMs, () => {
      this.#cutOff(node, cutMs)
    })
    return `${node.name} ${asleepMs.toFixed(0)} ms, cut off for ${cutMs.toFixed(0)} ms`
  }

  /** Partitions a leader and holds its wall clock back. Its followers elect another leader, which it learns only later. */
  #loseInTime(node: SimNode | undefined): string | undefined {
    if (node?.isAlive !== true || node.isPaused || this.targets.links.cutCount > 0) return undefined
    const ms = this.random.between(1_500, 5_000)
    this.#cutOff(node, ms, this.random.pick(['isolate', 'mute'] as const))
    if (this.random.chance(0.6)) this.targets.resetConnections(node)
    this.#setBack(node, this.scheduler.now + ms)
    return `${node.name} for ${ms.toFixed(0)} ms, by its wall clock a tenth of that`
  }

  /** Steps the wall clock back repeatedly, each time by a little less than the time since the last step. */
  #setBack(node: SimNode, until: number): void {
    const ms = this.random.between(50, 300)
    if (this.scheduler.now + ms > until) return
    this.scheduler.after(ms, () => {
      node.clock.jumpWall(-Math.floor(ms * 0.9))
      this.#setBack(node, until)
    })
  }

  /** Tests that timestamps and ids stay unique if the leader fails between saving a window and using it, or returns after a pause. */
  #strikePd(): string | undefined {
    const node = this.targets.leadingPd()
    if (node === undefined) return undefined
    if (this.plan.rates.slowDisk > 0 && this.random.chance(0.3)) return this.#losePdWrites(node)
    const back = this.random.pick([0, 500, 5_000, 3_600_000])! * this.random.float()
    for (const one of this.targets.nodes)
      if (one === node || this.random.chance(0.3)) one.clock.jumpWall(-Math.round(back))
    const how = this.random.pick(['sleep', 'cut', 'pause', 'kill', 'powerLoss'] as const)!
    const what =
      how === 'sleep'
        ? this.#sleepAlone(node)
        : how === 'cut'
          ? this.#loseInTime(node)
          : how === 'pause'
            ? this.#pause(node)
            : this.kill(node, how === 'powerLoss', this.random.pick([20, this.plan.downMeanMs]))
    return `${how} ${what ?? 'nothing'}, clocks back by ${back.toFixed(0)} ms`
  }

  /** Stalls the leader's disk for longer than a timestamp window. It then loses power, and restarts with its wall clock set back. */
  #losePdWrites(node: SimNode): string | undefined {
    const disk = this.targets.diskOf(node)
    if (disk === undefined) return undefined
    const ms = this.random.between(3_000, 4_500)
    disk.stuckUntil = Math.max(disk.stuckUntil, this.scheduler.now + ms + 1)
    this.scheduler.after(ms, () => {
      if (this.#isStopped) return
      node.clock.jumpWall(-5_000)
      this.killFor('pdLeader', node, true, 20)
    })
    return `the disk of ${node.name} stalls for ${ms.toFixed(0)} ms`
  }

  /** Partitions a node from the other nodes, but not from clients. Sometimes PD's leader can still reach it too. */
  #cutOff(node: SimNode, ms: number, shape: PartitionShape = this.random.chance(0.3) ? 'isolate' : 'deafen'): void {
    const { links, nodes } = this.targets
    if (this.#isStopped || links.cutCount > 0) return
    const pd = this.targets.leadingPd()
    const spared = pd !== undefined && this.random.chance(0.4) ? pd : undefined
    const names = [node.name, ...nodes.filter(other => other !== node && other !== spared).map(other => other.name)]
    partition(links, names, shape, this.random)
    this.scheduler.after(ms, () => {
      links.healPartitions()
    })
    // The wall clock may also jump while the node is partitioned.
    if (this.plan.rates.wallJump === 0 || this.random.chance(0.5)) return
    for (let times = 1 + this.random.below(3); times > 0; times--) {
      this.scheduler.after(this.random.between(0, ms), () => {
        if (!this.#isStopped) this.note('wallJump', this.#jump(node))
      })
    }
  }

  /** Called when a node is asked to transfer leadership. A partition now exposes bugs that allow two leaders. */
  onHandOver(node: SimNode): void {
    if (this.#isStopped || this.plan.churn === 0 || !this.random.chance(this.plan.churn)) return
    this.scheduler.after(this.random.exponential(this.random.pick([0.5, 3, 20])!), () => {
      this.count('handOver')
      this.note('handOver', `cut off ${node.name}`)
      this.#cutOff(node, this.random.between(100, 1_500))
    })
  }

  /** @param node  the node to single out; a random one if undefined */
  #partition(node?: SimNode): string | undefined {
    if (this.targets.links.cutCount > 0) return undefined
    const others = this.random.chance(0.3) ? this.targets.bystanders : []
    const names = this.random.shuffled([...this.targets.nodes.map(one => one.name), ...others])
    if (node !== undefined) names.unshift(...names.splice(names.indexOf(node.name), 1))
    const shape = this.random.pick(partitionShapes)!
    const what = partition(this.targets.links, names, shape, this.random)
    const ms = this.random.exponential(this.plan.partitionMeanMs)
    this.scheduler.after(ms, () => {
      this.targets.links.healPartitions()
    })
    return `${what} for ${ms.toFixed(0)} ms`
  }

  #clog(node: SimNode): string {
    const until = this.scheduler.now + this.random.exponential(2_000)
    const others = this.targets.nodes.filter(other => other !== node && this.random.chance(0.5))
    for (const other of others) this.targets.links.clog(node.name, other.name, until)
    return `${node.name} → ${others.map(other => other.name).join(' ')} until ${until.toFixed(0)}`
  }

  #slowDisk(node: SimNode): string | undefined {
    const disk = this.targets.diskOf(node)
    if (disk === undefined) return undefined
    const ms = this.random.between(50, 3_000)
    disk.stuckUntil = this.scheduler.now + ms
    return `${node.name} ${ms.toFixed(0)} ms`
  }

  #wipe(node: SimNode): string | undefined {
    if (!this.targets.mayWipe(node)) return undefined
    node.kill('power loss', 'off')
    this.targets.wipe(node)
    this.#restartLater(node)
    return node.name
  }
}

/** Lists the enabled faults, for the header of a report. */
export function describePlan(plan: FaultPlan): string {
  const rates = Object.entries(plan.rates)
    .filter(([, rate]) => rate > 0)
    .map(([kind, rate]) => `${kind}=${rate}/s`)
  const { links } = plan
  return [
    ...rates,
    `delay=${links.delayMeanMs}ms`,
    ...(links.loss > 0 ? [`loss=${links.loss}`] : []),
    ...(links.duplicate > 0 ? [`dup=${links.duplicate}`] : []),
    ...(links.reorder > 0 ? [`reorder=${links.reorder}/${links.reorderMs}ms`] : []),
    `sync=${plan.diskSyncMeanMs}ms`,
    ...(plan.driftMax > 0 ? [`drift=${plan.driftMax}`] : []),
    ...(plan.failpointKill > 0 ? [`failpoint-kill=${plan.failpointKill}`] : []),
    `down=${plan.downMeanMs}ms`,
    ...(plan.aim > 0 ? [`aim=${plan.aim}`] : []),
    ...(plan.churn > 0 ? [`churn=${plan.churn}/${plan.churnMeanMs}ms`] : []),
    ...(plan.steps > 0 ? [`steps=${plan.steps}`] : []),
  ].join(' ')
}
