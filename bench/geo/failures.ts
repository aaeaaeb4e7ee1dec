/** Restarts and partitions. */
import type { KarstClient } from '../../src/client/client.js'
import { KarstError } from '../../src/client/errors.js'
import { engineKeyOfText } from '../../src/verify/cluster-access.js'
import type { Zone } from '../../src/verify/zones/three-zones.js'
import { median } from '../harness/figures.js'
import { msOf } from '../harness/processes.js'
import type { Outcome } from './outcomes.js'
import {
  counted,
  Counter,
  expectValue,
  longRoundTrips,
  sample,
  secondsText,
  tripsText,
  type Leadership,
  type Trial,
} from './trial.js'

const lookMs = 250
const returnMsMax = 120_000

/** False if the cluster did not serve the request. Wrong data is still an error. */
export const isServed = (request: Promise<unknown>): Promise<boolean> =>
  request.then(
    () => true,
    (error: unknown) => {
      if (error instanceof KarstError || (error as Error).name === 'PdUnavailableError') return false
      throw error
    },
  )

/** @returns how long it took until a led all the groups; undefined if it did not happen in time */
async function untilLedByA(
  trial: Trial,
  groups: readonly (() => Promise<Leadership>)[],
  onSeen?: (zone: Zone) => void,
): Promise<number | undefined> {
  for (const startMs = performance.now(); performance.now() - startMs < returnMsMax; await trial.pause(lookMs)) {
    const zones = (await Promise.all(groups.map(leader => leader()))).map(({ zone }) => zone)
    for (const zone of zones) if (zone !== undefined) onSeen?.(zone)
    if (zones.every(zone => zone === 'a')) return performance.now() - startMs
  }
  return undefined
}

const returnText = (ms: number | undefined): string =>
  ms === undefined ? `not back in a after ${secondsText(returnMsMax)}` : `back in a after ${secondsText(ms)}`

export async function pdRestart(trial: Trial): Promise<Outcome> {
  const {
    cluster,
    cluster: { processes },
  } = trial
  const client = await trial.client('a')
  const counter = new Counter('restart/counter')
  const before = await sample(() => counter.increment(client))
  await processes.stop(cluster.member('a'))
  processes.launch(cluster.member('a'))
  const others = new Set<Zone>()
  const backMs = await untilLedByA(trial, [() => trial.pdLeader()], zone => {
    if (zone !== 'a') others.add(zone)
  })
  const after = await sample(() => counter.increment(client))
  await counter.check(client)
  return {
    measured:
      `led by ${[...others].join(' and ') || 'no other zone'}, ${returnText(backMs)}; ` +
      `a transaction takes ${median(after).toFixed(0)} ms, before ${median(before).toFixed(0)}`,
    isMet: backMs !== undefined && longRoundTrips(after) === 0,
  }
}

export async function oneWay(trial: Trial): Promise<Outcome> {
  const limitMs = 20_000
  const client = await trial.client('b')
  const counter = new Counter('way/counter')
  await counter.increment(client)
  trial.cluster.network.drop('a', 'b')
  const cutAtMs = performance.now()
  // A read finds the new path, because a write that is lost on the old one would have an unknown outcome.
  while (!(await isServed(counter.check(client)))) {
    if (performance.now() - cutAtMs > limitMs)
      return { measured: `nothing is served in ${secondsText(limitMs)}`, isMet: false }
  }
  const firstMs = performance.now() - cutAtMs
  const latencies = await sample(() => counter.increment(client))
  const isNewServed = await isServed(
    trial.client('b').then(async fresh => {
      await counter.check(fresh)
      await fresh.raw.put('way', 'through c')
      expectValue('way', await client.raw.get('way'), 'through c')
    }),
  )
  await counter.check(await trial.client('c'))
  return {
    measured:
      `served after ${secondsText(firstMs)}; a transaction takes ${tripsText(latencies)}; ` +
      `new client ${isNewServed ? 'served' : 'fails'}`,
    isMet: isNewServed,
  }
}

/** An interval between acknowledged writes. `fromMs` counts from the first write. */
interface Gap {
  readonly fromMs: number
  readonly ms: number
}

/** Writes new keys until `isOver`, and checks them. */
async function writeUntil(trial: Trial, client: KarstClient, isOver: () => boolean): Promise<Gap[]> {
  const [gaps, keys]: [Gap[], string[]] = [[], []]
  const startMs = performance.now()
  let fromMs = 0
  const endGap = (): void => {
    const ms = performance.now() - startMs - fromMs
    gaps.push({ fromMs, ms })
    fromMs += ms
  }
  for (let at = 0; !isOver(); at++) {
    const key = `flap/${at}`
    if (await isServed(client.raw.put(key, key, { retryUndetermined: true }))) {
      keys.push(key)
      endGap()
    }
    await trial.pause(50)
  }
  endGap()
  const values = keys.length === 0 ? [] : await client.raw.batchGet(keys)
  keys.forEach((key, at) => {
    expectValue(key, values[at], key)
  })
  return gaps
}

export async function flapping(trial: Trial): Promise<Outcome> {
  const flaps = 5
  const phaseMs = 3_000
  const stallMs = 1_000
  const { network } = trial.cluster
  const regionId = await trial.regionOf(engineKeyOfText('flap/'))
  const groups = [() => trial.regionLeader(regionId), () => trial.pdLeader()]
  const client = await trial.client('b')
  const leaders = await Promise.all(groups.map(leader => leader()))
  let returns = 0
  const watch = async (): Promise<void> => {
    for (const untilMs = performance.now() + phaseMs; performance.now() < untilMs;) {
      await trial.pause(Math.min(lookMs, untilMs - performance.now()))
      for (const [at, now] of (await Promise.all(groups.map(leader => leader()))).entries()) {
        if (now.zone === undefined) continue
        if (now.zone === 'a' && leaders[at]!.zone !== 'a') returns++
        leaders[at] = now
      }
    }
  }
  let isOver = false
  const flap = async (): Promise<void> => {
    for (let count = 0; count < flaps; count++) {
      network.isolate('a')
      await watch()
      network.heal()
      await watch()
    }
  }
  const [gaps] = await Promise.all([
    writeUntil(trial, client, () => isOver),
    flap().finally(() => {
      isOver = true
    }),
  ])
  const stalls = gaps.filter(({ ms }) => ms > stallMs)
  const backMs = await untilLedByA(trial, groups)
  const stallsText = stalls
    .map(({ fromMs, ms }) => `${secondsText(ms)} in cut ${Math.floor(fromMs / (2 * phaseMs)) + 1}`)
    .join(', ')
  return {
    measured:
      `${counted(returns, 'early return')}; writes in b stall ${stallsText || 'never'}; ` +
      returnText(backMs === undefined ? undefined : backMs + phaseMs),
    isMet:
      returns === 0 && stalls.every(({ fromMs }) => fromMs < phaseMs) && stalls.length <= 1 && backMs !== undefined,
  }
}

export async function zoneLoss(trial: Trial): Promise<Outcome> {
  const limitMs = 10_000
  const counter = new Counter('loss/counter')
  const [texts, times]: [string[], number[]] = [[], []]
  for (const [lost, from] of [
    ['c', 'a'],
    ['a', 'b'],
    ['b', 'a'],
  ] as const) {
    await trial.reset()
    const client = await trial.client(from, { timeoutMs: 3 * limitMs })
    await counter.increment(client)
    trial.cluster.network.isolate(lost)
    const firstMs = await msOf(async () => {
      await counter.check(client)
      await counter.increment(client)
    })
    // PD may first move leaders away from c, if c won their elections.
    await trial.pause(5_000)
    const latencies = await sample(() => counter.increment(client))
    times.push(firstMs)
    texts.push(`without ${lost}: ${from} commits after ${secondsText(firstMs)}, then in ${tripsText(latencies)}`)
  }
  await counter.check(await trial.client('c'))
  return { measured: texts.join('; '), isMet: Math.max(...times) <= limitMs }
}
