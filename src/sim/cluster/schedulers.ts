import type { PdClient } from '../../pd/api.js'
import { defaultSchedulers } from '../../pd/core/schedule/scheduler-names.js'
import type { SchedulingState } from '../../pd/core/schedule/scheduling-state.js'
import type { PeerInfo } from '../../wire/messages.js'
import type { SimRandom } from '../random.js'
import type { Scene } from './scene.js'

type Change = readonly [action: string, scheduler: string]

/** Adds, pauses and removes schedulers, and scatters regions, at random. At the end it restores the defaults, which must converge. */
export class Schedulers {
  readonly #scene: Scene
  readonly #pd: PdClient
  readonly #random: SimRandom
  readonly #leaders: () => readonly PeerInfo[]
  #isStopped = false
  #inFlight = 0

  constructor(scene: Scene, pd: PdClient, leaders: () => readonly PeerInfo[]) {
    this.#scene = scene
    this.#pd = pd
    this.#random = scene.random.fork('schedulers')
    this.#leaders = leaders
  }

  start(): void {
    const {
      plan: { schedulersMs },
      scheduler,
    } = this.#scene
    if (schedulersMs === 0 || this.#isStopped) return
    const regions = this.#leaders().map(({ region }) => region)
    if (this.#random.chance(0.15))
      this.#request('scatter', this.#pd.scatterRegions(regions.map(region => region.regionId)))
    else this.#change(this.#draw(this.#random.pick(regions.flatMap(region => region.peers))?.storeId ?? 1))
    scheduler.after(this.#random.exponential(schedulersMs), () => {
      this.start()
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  #draw(store: number): Change {
    const random = this.#random
    if (random.chance(0.15)) return [random.pick(['pause', 'resume', 'resume'])!, 'all']
    const names = [
      'shuffle-leader',
      'shuffle-region',
      'random-merge',
      'scatter-range-all',
      'balance-leader',
      'balance-region',
      `evict-leader-${store}`,
      `grant-leader-${store}`,
    ]
    return [random.pick(['add', 'add', 'add', 'remove', 'pause', 'resume'])!, random.pick(names)!]
  }

  #change([action, scheduler]: Change): void {
    this.#request(`${action} ${scheduler}`, this.#pd.changeScheduling({ action, scheduler }))
  }

  #request(what: string, response: Promise<unknown>): void {
    const { scheduler, trace } = this.#scene
    const note = (kind: string, detail: string): void => {
      trace.event({ time: scheduler.now, node: 'operator', region: 0, kind, detail })
    }
    note('schedulers', what)
    this.#inFlight++
    void response
      .catch((error: unknown) => {
        note('refused', String(error))
      })
      .then(() => {
        this.#inFlight--
      })
  }

  /** Requests a return to the default schedulers, and describes what is still missing. @param state  the PD leader's */
  mistake(state: SchedulingState): string | undefined {
    if (this.#scene.plan.schedulersMs === 0) return undefined
    if (this.#inFlight > 0) return 'PD has not answered about its schedulers'
    const changes: readonly Change[] = [
      ...state.schedulers
        .filter(({ kind }) => !defaultSchedulers.includes(kind))
        .map(({ name }): Change => ['remove', name]),
      ...defaultSchedulers.filter(name => !state.isOn(name)).map((name): Change => ['add', name]),
      ...(state.isPaused ? [['resume', 'all'] as const] : []),
    ]
    for (const change of changes) this.#change(change)
    return changes.length === 0 ? undefined : `PD has yet to ${changes[0]!.join(' ')}`
  }
}
