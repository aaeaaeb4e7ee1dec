/** Reads and transactions from the distant zone. */
import type { KarstClient } from '../../src/client/client.js'
import { KarstError } from '../../src/client/errors.js'
import { peersOn, storeIdOf } from '../../src/verify/cluster-access.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { farRttMs } from '../../src/verify/zones/three-zones.js'
import { msOf } from '../harness/processes.js'
import type { Outcome } from './outcomes.js'
import {
  Counter,
  engineKeyOfTxn,
  expectValue,
  longRoundTrips,
  oldKey,
  sample,
  secondsText,
  tripsText,
  type Trial,
} from './trial.js'

export async function freshRead(trial: Trial): Promise<Outcome> {
  const [writer, reader] = [await trial.client('a'), await trial.client('c')]
  const counter = new Counter('read/fresh')
  const latencies: number[] = []
  // Each read must see the write that has just been acknowledged in another zone.
  await sample(async () => {
    await counter.increment(writer)
    latencies.push(await msOf(() => counter.check(reader)))
  })
  return { measured: tripsText(latencies), isMet: longRoundTrips(latencies) <= 1 }
}

export async function transaction(trial: Trial): Promise<Outcome> {
  const [client, counter] = [await trial.client('c'), new Counter('read/transaction')]
  const latencies = await sample(() => counter.increment(client))
  await counter.check(await trial.client('a'))
  return { measured: tripsText(latencies), isMet: longRoundTrips(latencies) <= 3 }
}

/** Waits until `oldKey` is older than `agoMs`, and returns a function that reads it at that age. */
export async function staleReader(trial: Trial, agoMs: number): Promise<(client: KarstClient) => Promise<void>> {
  await trial.pause(trial.oldKeyAtMs + agoMs + 1_000 - performance.now())
  return async client => {
    expectValue(
      oldKey.key,
      await client.snapshot(undefined, { agoMs, readFrom: 'nearest' }).get(oldKey.key),
      oldKey.value,
    )
  }
}

/** False if the cluster did not serve the request. Wrong data is still an error. */
export const isServed = (request: Promise<unknown>): Promise<boolean> =>
  request.then(
    () => true,
    (error: unknown) => {
      if (error instanceof KarstError || (error as Error).name === 'PdUnavailableError') return false
      throw error
    },
  )

export async function staleRead(trial: Trial): Promise<Outcome> {
  const agoMs = 20_000
  /** A follower's safe timestamp lags by up to 2 s, and the reads are 0.25 s apart. */
  const servedMsMin = agoMs - 3_000
  const read = await staleReader(trial, agoMs)
  const client = await trial.client('c', { timeoutMs: 2_000 })
  const latencies = await sample(() => read(client))
  trial.cluster.network.isolate('c')
  const cutAtMs = performance.now()
  const newClient = trial.pause(5_000).then(() => isServed(trial.client('c').then(read)))
  let servedMs = 0
  const whileServed = async (): Promise<void> => {
    for (
      let sinceMs = 0;
      sinceMs < agoMs + 2_000 && (await isServed(read(client)));
      sinceMs = performance.now() - cutAtMs
    ) {
      servedMs = sinceMs
      await trial.pause(250)
    }
  }
  const [isNewServed] = await Promise.all([newClient, whileServed()])
  // Later reads would be at a time after the cut, of which c can know nothing. The client's estimate of the time may lag a little.
  const isTooLong = servedMs > agoMs + 1_000
  return {
    measured: `${tripsText(latencies)}; served for ${secondsText(servedMs)} after the cut; new client ${isNewServed ? 'served' : 'fails'}`,
    isMet: longRoundTrips(latencies) === 0 && servedMs >= servedMsMin && !isTooLong && isNewServed,
  }
}

export async function rebuild(trial: Trial): Promise<Outcome> {
  const {
    cluster,
    cluster: { admin, pd },
  } = trial
  const [requiredMs, limitMs] = [10_000, 20_000]
  const [read, client] = [await staleReader(trial, 5_000), await trial.client('c')]
  await read(client)
  const storeId = await storeIdOf(admin, cluster.store('c'))
  const {
    region: { regionId, epoch, peers },
  } = await waitFor('a region', patienceMs, () => pd.getRegion(engineKeyOfTxn(oldKey.key)))
  const peer = peers.find(one => one.storeId === storeId)!
  const replicaInC = async () => (await peersOn(admin, cluster.store('c'), regionId))[0]
  // With repairs disabled, the client is sure to learn a route without a replica in its zone.
  await pd.configure(JSON.stringify({ 'schedule.replica-schedule-limit': 0 }))
  try {
    await pd.addOperator({ kind: 'removePeer', regionId, epoch, peer })
    await waitFor(
      'the replica in c is removed',
      patienceMs,
      async () => (await replicaInC())?.peerId !== peer.peerId || undefined,
      100,
    )
    await sample(() => read(client))
  } finally {
    await pd.configure(JSON.stringify({ 'schedule.replica-schedule-limit': 64 }))
  }
  await waitFor(
    'a new replica in c',
    patienceMs,
    async () => {
      await read(client)
      return ((await replicaInC())?.applied ?? 0) > 0 || undefined
    },
    100,
  )
  const rebuiltAtMs = performance.now()
  for (let sinceMs = 0; sinceMs < limitMs; sinceMs = performance.now() - rebuiltAtMs) {
    if ((await msOf(() => read(client))) < farRttMs && longRoundTrips(await sample(() => read(client))) === 0) {
      return { measured: `local again after ${secondsText(sinceMs)}`, isMet: sinceMs <= requiredMs }
    }
    await trial.pause(100)
  }
  return { measured: `still remote after ${secondsText(limitMs)}`, isMet: false }
}
