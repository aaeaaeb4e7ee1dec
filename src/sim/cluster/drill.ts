/** What the drills share. A drill is a script that provokes races on a small cluster of its own, which has no other faults. */
import { defaultStoreConfig } from '../../store/config.js'
import type { PeerInfo, Requests, Responses, RpcName } from '../../wire/messages.js'
import { drive } from '../drive.js'
import { OracleFailure } from '../failure.js'
import { lastEventsOf, type Outcome } from '../outcome.js'
import { toSettings } from '../program/options.js'
import { drawProgramPlan } from '../program/plan.js'
import type { RunOptions } from '../raft-level/run.js'
import { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import { Trace } from '../trace.js'
import type { channelsFrom } from './connect-from.js'
import type { ClusterPlan } from './plan.js'
import { form } from './run.js'
import type { StoreHost } from './store-host.js'
import { ClusterWorld } from './world.js'

export interface DrillScript {
  /** The name of the drill's random stream. */
  readonly stream: string
  /** How failures and the outcome name the drill. */
  readonly title: string
  readonly file: string
  /** The most simulated time that `run` may take. */
  readonly msMax: number
  /** PD's settings, where they differ from those of a calm cluster. */
  readonly pd?: ClusterPlan['pd']
  readonly run: (world: ClusterWorld) => Promise<void>
}

/** The rule that a drill breaks if it throws anything but an OracleFailure, or takes too long. */
export const endsRuleOf = (title: string): string => `${title} runs to its end`

export async function runDrill(
  script: DrillScript,
  { seed, print, wallMs, hasStoreLeases }: RunOptions,
): Promise<Outcome> {
  const { title, file, msMax } = script
  const startedAt = wallMs()
  const random = new SimRandom(seed, script.stream)
  const calm = drawProgramPlan(random.fork('plan'), toSettings({ faults: false, stores: 3, pd: 1 }, undefined))
  const trace = new Trace(print)
  const store = { ...defaultStoreConfig, storeLeases: hasStoreLeases !== false }
  const world = new ClusterWorld({ ...calm, store, pd: { ...calm.pd, ...script.pd } }, random, trace)
  const { scheduler } = world
  const state = { isOver: false, failure: undefined as OracleFailure | undefined }
  const fail = (error: unknown): void => {
    state.failure ??= error instanceof OracleFailure ? error : new OracleFailure(endsRuleOf(title), file, String(error))
  }
  const afterEvent = (): void => {
    world.afterEvent()
  }
  const runUntil = (until: number): Promise<void> =>
    drive({ scheduler, until, hasPromises: true, afterEvent, isOver: () => state.isOver })
  try {
    world.boot()
    await form(world, runUntil, () => false)
    scheduler.after(0, () => {
      void script
        .run(world)
        .catch(fail)
        .finally(() => {
          state.isOver = true
        })
    })
    await runUntil(scheduler.now + msMax)
    if (!state.isOver) fail(`it has not ended after ${msMax} ms`)
  } catch (error) {
    fail(error)
  }
  const { failure } = state
  return {
    seed,
    level: 'cluster',
    failure,
    hash: trace.hash,
    phase: failure === undefined ? 'done' : 'safety',
    simulatedMs: scheduler.now,
    wallMs: wallMs() - startedAt,
    events: scheduler.events,
    operations: { ok: 0, fail: 0, info: 0 },
    faults: {},
    logged: {},
    plan: `${title}: 3 stores, 1 pd`,
    lastEvents: failure === undefined ? [] : lastEventsOf(trace, failure.regions, 40),
  }
}

/** Sends one request to a replica. @throws if there is no response, or an error other than a key error */
export async function sendTo<N extends RpcName>(
  channel: ReturnType<typeof channelsFrom>,
  { host, info }: { readonly host: StoreHost; readonly info: PeerInfo },
  name: N,
  request: Omit<Requests[N], 'context'>,
): Promise<Responses[N]> {
  const timeoutMs = 5_000
  const context = { regionId: info.region.regionId, epoch: info.region.epoch, peerId: info.peerId, timeoutMs }
  const response = await channel(host.address).call(name, { ...request, context } as unknown as Requests[N], {
    timeoutMs,
  })
  if (!response.answered) throw new Error(`${name} got no response`)
  if (!response.result.ok) throw new Error(`${name} failed with ${response.result.error.kind}`)
  return response.result.value
}

export const pause = (env: SimEnv, ms: number): Promise<void> =>
  new Promise(resolve => {
    env.setTimer(ms, resolve)
  })
