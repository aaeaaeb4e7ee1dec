import { listText } from '../../common/error-text.js'
import { plural } from '../../common/plural.js'
import { boundedEvent, withEvents } from '../../pd/core/event-history.js'
import type { Leadership } from '../../pd/leadership.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { ClusterEvent } from '../../wire/event-messages.js'
import { eventOf, info, type Draft } from './draft.js'
import { healthMonitors } from './health-monitors.js'
import { RegistryEvents } from './registry-events.js'
import { adminMonitors, storeStarts } from './state-monitors.js'
import type { ClusterView, EventMonitor } from './event-monitor.js'

/** Repairs are summed up in one event once they pause, and at least this often while they last. */
const repairs = { pauseMs: 10_000, everyMs: 600_000 }
/** The checker's operators that end with a new voter. */
const repairNames: readonly string[] = ['promoteLearner', 'replacePeers']
const namedRegionsMax = 8

/** Turns what PD's leader sees into events, and proposes them. It lasts for one leadership. */
export class Observer {
  readonly #node: MemberNode
  readonly #logBackup: ClusterView['logBackup']
  /** The recorded value of each subject by monitor, including the changes that are not committed yet. */
  readonly #recorded = new Map<string, Map<string, string>>()
  /** The values that have not lasted for their monitor's `holdMs` yet, by condition. */
  readonly #held = new Map<string, { readonly value: string; readonly sinceMs: number }>()
  readonly #registry: RegistryEvents
  #unsaved: readonly ClusterEvent[] = []
  readonly #unsavedConditions = new Map<string, string>()
  #isSaving = false
  #seenChanges = -1
  #seenOperators = 0
  #repairs: { count: number; readonly regionIds: Set<number>; readonly firstMs: number; lastMs: number } | undefined

  constructor(
    node: MemberNode,
    readonly leadership: Leadership,
    logBackup: ClusterView['logBackup'],
  ) {
    this.#node = node
    this.#logBackup = logBackup
    this.#registry = new RegistryEvents(node.state.registry)
    const { conditions } = node.state.events
    for (const [name, value] of conditions) {
      const at = name.indexOf('/')
      this.#recordedOf(name.slice(0, at)).set(name.slice(at + 1), value)
    }
  }

  get events(): readonly ClusterEvent[] {
    return withEvents(this.#node.state.events.events, this.#unsaved)
  }
  get #nowMs(): number {
    return this.#node.env.clock.monotonicMs()
  }

  /** @param by  the administrators whose requests are running */
  observeState(by: string): void {
    const { changes, registry } = this.#node.state
    this.#record(this.#registry.take(registry).map(draft => ({ ...draft, by })))
    if (changes === this.#seenChanges) return
    // The stores and settings that the cluster has when its history begins are no news.
    const isBaseline = this.#recorded.size === 0
    this.#seenChanges = changes
    for (const monitor of [storeStarts, ...adminMonitors]) {
      const drafts = this.#compare(monitor, this.#view())
      if (!isBaseline) this.#record(monitor === storeStarts ? drafts : drafts.map(draft => ({ ...draft, by })))
    }
  }

  observeHealth(): void {
    this.#record(this.#countRepairs())
    const view = this.#view()
    for (const monitor of healthMonitors) this.#record(this.#compare(monitor, view))
  }

  /** Fills in the name that the event's node has now. */
  located(event: ClusterEvent): ClusterEvent {
    const { nodes } = this.leadership
    const node = (event.storeId === 0 ? undefined : nodes.of(event.storeId)) ?? nodes.named(event.node)
    return boundedEvent(node === undefined || !nodes.hasIds ? event : { ...event, node: node.name })
  }

  add(events: readonly ClusterEvent[]): void {
    if (events.length > 0) this.#unsaved = withEvents(this.#unsaved, events)
  }

  /** Proposes what is not committed yet. If the leadership ends first, the next leader finds the same differences. */
  save(): void {
    if (this.#isSaving || this.#unsaved.length + this.#unsavedConditions.size === 0) return
    this.#isSaving = true
    const batch = { events: this.#unsaved, conditions: new Map(this.#unsavedConditions) }
    this.#node.propose({ kind: 'recordEvents', batch }, result => {
      this.#isSaving = false
      if (result === undefined) return
      const saved = new Set(batch.events)
      this.#unsaved = this.#unsaved.filter(event => !saved.has(event))
      for (const [name, value] of batch.conditions)
        if (this.#unsavedConditions.get(name) === value) this.#unsavedConditions.delete(name)
    })
  }

  #record(drafts: readonly Draft[]): void {
    const { clock, random } = this.#node.env
    this.add(drafts.map(draft => this.located(eventOf(draft, clock.wallMs(), random))))
  }

  #recordedOf(monitor: string): Map<string, string> {
    if (!this.#recorded.has(monitor)) this.#recorded.set(monitor, new Map())
    return this.#recorded.get(monitor)!
  }

  #view(): ClusterView {
    const { leadership } = this
    const isSettled = this.#nowMs - leadership.liveness.sinceMs >= leadership.config.storeDisconnectMs
    return { node: this.#node, leadership, isSettled, logBackup: this.#logBackup }
  }

  /** Records a monitor's new values. @returns their events */
  #compare(monitor: EventMonitor, view: ClusterView): Draft[] {
    const recorded = this.#recordedOf(monitor.name)
    const values = new Map(monitor.read(view, subject => recorded.get(subject) ?? ''))
    for (const subject of recorded.keys()) if (!values.has(subject)) values.set(subject, '')
    const drafts: Draft[] = []
    for (const [subject, after] of values) {
      const name = `${monitor.name}/${subject}`
      const before = recorded.get(subject) ?? ''
      if (after === undefined || after === before) this.#held.delete(name)
      else if (this.#hasLasted(name, after, monitor.holdMs ?? 0)) {
        if (after === '') recorded.delete(subject)
        else recorded.set(subject, after)
        this.#unsavedConditions.set(name, after)
        const draft = monitor.describe({ subject, before, after }, view)
        if (draft !== undefined) drafts.push(draft)
      }
    }
    return drafts
  }

  #hasLasted(name: string, value: string, holdMs: number): boolean {
    if (this.#held.get(name)?.value !== value) this.#held.set(name, { value, sinceMs: this.#nowMs })
    return this.#nowMs - this.#held.get(name)!.sinceMs >= holdMs && this.#held.delete(name)
  }

  #countRepairs(): Draft[] {
    const [{ history }, nowMs] = [this.leadership.coordinator, this.#nowMs]
    for (const { by, name, status, regionId } of history.after(this.#seenOperators)) {
      if (by !== 'checker' || status !== 'done' || !repairNames.includes(name)) continue
      this.#repairs ??= { count: 0, regionIds: new Set(), firstMs: nowMs, lastMs: nowMs }
      this.#repairs.count++
      this.#repairs.lastMs = nowMs
      if (this.#repairs.regionIds.size < namedRegionsMax) this.#repairs.regionIds.add(regionId)
    }
    this.#seenOperators = history.count
    if (this.#repairs === undefined) return []
    const { count, regionIds, firstMs, lastMs } = this.#repairs
    if (nowMs - lastMs < repairs.pauseMs && nowMs - firstMs < repairs.everyMs) return []
    this.#repairs = undefined
    const regions = `${regionIds.size === 1 ? 'region' : 'regions'} ${listText([...regionIds])}`
    return [info('repair-replicas', `PD added or replaced ${plural(count, 'replica')}, in ${regions}`)]
  }
}
