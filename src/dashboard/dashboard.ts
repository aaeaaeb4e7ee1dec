import { utf8 } from '../common/encoding/bytes.js'
import { notFound } from '../common/http/api-error.js'
import type { Timer } from '../common/env.js'
import { stepMs } from '../pd/core/heat/heat-history.js'
import type { Overview } from './api.js'
import { eventQueryOf } from './history.js'
import { nodeViewOf } from './node-view.js'
import { overviewOf } from './overview.js'
import { Readings } from './readings.js'
import { locate } from './region-view.js'
import { Survey, type DashboardPort } from './survey.js'
import { explanationOf, heatMapOf, periodOf, regionMapOf } from './views.js'

/** The overview's cost grows with the number of stores, so its refresh interval does too. */
const refreshMsMin = 1_500
const refreshMsPerStore = 15
/** Maximum number of cached responses. */
const cachedMax = 16
/** How long a response about one node or region is shared. */
const liveMs = 500

/** The paths below `apiPrefix` that the leader serves. Each has a row in the table of HTTP routes. */
export type View = 'overview' | 'series' | 'heat' | 'regions' | 'explain' | 'node' | 'locate' | 'events'

/** Serves the data of the dashboard page and `karst top`. Responses are cached, so each further viewer costs PD little more than HTTP. */
export class Dashboard {
  readonly #port: DashboardPort
  readonly #readings = new Readings()
  readonly #cache = new Map<string, { readonly json: Promise<Uint8Array>; untilMs: number }>()
  #survey: Survey | undefined
  /** The most recent polling round. Rounds are chained, so that they never overlap. */
  #round = Promise.resolve()
  #roundAtMs = -Infinity
  #timer: Timer

  constructor(port: DashboardPort) {
    this.#port = port
    this.#timer = port.env.setTimer(stepMs, this.#keepHistory, true)
  }

  get #nowMs(): number {
    return this.#port.env.clock.monotonicMs()
  }
  get #refreshMs(): number {
    return Math.max(refreshMsMin, refreshMsPerStore * (this.#survey?.probes.size ?? 0))
  }

  /** @returns JSON in the types of api.ts, or undefined if this member is not the leader. Rejects with ApiError. */
  async respond(path: string, query: URLSearchParams): Promise<Uint8Array | undefined> {
    const survey = this.#currentSurvey()
    if (survey === undefined) return undefined
    const { leadership } = survey
    const cacheKey = `${path}?${String(query)}`
    const view = path as View
    switch (view) {
      case 'overview':
        return await this.#shared(path, () => this.#overview(survey))
      case 'series':
        return await this.#shared(cacheKey, () => {
          const { fromMs, toMs } = periodOf(query, leadership.heat.nowMs)
          return this.#readings.series(fromMs, toMs)
        })
      case 'heat':
        return await this.#shared(
          `${cacheKey}@${leadership.heat.history.untilMs}`,
          () => heatMapOf(leadership, query),
          stepMs,
        )
      case 'regions':
        return await this.#shared(cacheKey, () => regionMapOf(leadership, survey.silentStores(), query))
      case 'explain':
        return await this.#shared(cacheKey, () => explanationOf(leadership, survey.silentStores(), query))
      case 'node':
        return await this.#shared(cacheKey, () => nodeViewOf(this.#port, leadership, query), liveMs)
      case 'locate':
        return await this.#shared(cacheKey, () => locate(this.#port, leadership, query), liveMs)
      case 'events':
        return await this.#shared(cacheKey, () => this.#port.events(leadership, eventQueryOf(query)), liveMs)
      default:
        view satisfies never
        throw notFound(
          'unknown path; there are overview, series, heat, regions, explain, node, locate, events and playground',
        )
    }
  }

  #shared(cacheKey: string, make: () => unknown, forMs?: number): Promise<Uint8Array> {
    this.#expire()
    const known = this.#cache.get(cacheKey)
    if (known !== undefined) return known.json
    const json = Promise.resolve(make())
      .then(value => utf8(JSON.stringify(value)))
      .finally(() => {
        entry.untilMs = this.#nowMs + (forMs ?? this.#refreshMs)
      })
    const entry = { json, untilMs: Infinity }
    // Always cache the overview, because that is what limits how often stores are polled.
    if (this.#cache.size < cachedMax || cacheKey === 'overview') this.#cache.set(cacheKey, entry)
    return json
  }

  #expire(): void {
    const nowMs = this.#nowMs
    for (const [cacheKey, { untilMs }] of this.#cache) if (untilMs <= nowMs) this.#cache.delete(cacheKey)
  }

  async #overview(survey: Survey): Promise<Overview> {
    await this.#nextRound(survey, 'viewer')
    return { ...overviewOf(this.#port, survey), refreshMs: this.#refreshMs, latest: this.#readings.latest }
  }

  /** Queues a polling round. Never rejects, because a failure in monitoring must not stop PD. */
  #nextRound(survey: Survey, purpose: 'viewer' | 'history'): Promise<void> {
    this.#roundAtMs = this.#nowMs
    return (this.#round = this.#round
      .then(() => (survey === this.#survey ? survey.round(purpose) : undefined))
      .catch((error: unknown) => {
        this.#port.env.log('error', 'dashboard.survey-failed', { reason: String(error) })
      }))
  }

  readonly #keepHistory = (): void => {
    this.#timer = this.#port.env.setTimer(stepMs, this.#keepHistory, true)
    this.#expire()
    const survey = this.#currentSurvey()
    if (survey !== undefined && this.#nowMs - this.#roundAtMs >= stepMs / 2) void this.#nextRound(survey, 'history')
  }

  #currentSurvey(): Survey | undefined {
    const { leadership } = this.#port.pd
    if (this.#survey?.leadership === leadership) return this.#survey
    this.#survey?.close()
    this.#cache.clear()
    return (this.#survey = leadership && new Survey(this.#port, leadership, this.#readings))
  }

  close(): void {
    this.#timer.cancel()
    this.#survey?.close()
    this.#survey = undefined
  }
}
