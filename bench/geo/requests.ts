import type { KarstClient } from '../../src/client/client.js'
import { threeZones, type Zone } from '../../src/verify/zones/three-zones.js'
import { Counter, expectValue, oldKey, sample, type ClientReport, type Latencies, type Trial } from './trial.js'

export async function ownClient(trial: Trial): Promise<ClientReport> {
  const byZone: Record<string, Latencies> = {}
  for (const zone of threeZones) byZone[zone] = await requestsFrom(trial, zone)
  return { byZone, notes: [] }
}

/** Waits until `oldKey` is older than `agoMs`, and returns a function that reads it at that age. */
async function staleReader(trial: Trial, agoMs: number): Promise<(client: KarstClient) => Promise<void>> {
  await trial.pause(trial.oldKeyAtMs + agoMs + 1_000 - performance.now())
  return async client => {
    expectValue(
      oldKey.key,
      await client.snapshot(undefined, { agoMs, readFrom: 'nearest' }).get(oldKey.key),
      oldKey.value,
    )
  }
}

async function requestsFrom(trial: Trial, zone: Zone): Promise<Latencies> {
  const client = await trial.client(zone)
  const readStale = await staleReader(trial, 5_000)
  const key = `request/${zone}`
  const otherRegionKey = `z/request/${zone}`
  const counter = new Counter(`request/counter/${zone}`)
  let writes = 0
  const check = async (read: Promise<Uint8Array | undefined>): Promise<void> => {
    expectValue(key, await read, String(writes))
  }
  const write = async (...keys: readonly string[]): Promise<void> => {
    const value = String(++writes)
    await client.transact(txn => {
      for (const one of keys) txn.put(one, value)
    })
  }
  const latencies = {
    'raw put': await sample(() => client.raw.put(key, String(++writes))),
    'raw get': await sample(() => check(client.raw.get(key))),
    'transaction: write': await sample(() => write(key)),
    'snapshot read': await sample(() => check(client.snapshot().get(key))),
    'snapshot read, nearest replica': await sample(() =>
      check(client.snapshot(undefined, { readFrom: 'nearest' }).get(key)),
    ),
    'stale read, nearest replica': await sample(() => readStale(client)),
    'transaction: write two regions': await sample(() => write(key, otherRegionKey)),
    'transaction: read, write': await sample(() => counter.increment(client)),
    'transaction: lock, write': await sample(() => counter.increment(client, true)),
  }
  await Promise.all([
    counter.check(client),
    check(client.snapshot().get(key)),
    check(client.snapshot().get(otherRegionKey)),
  ])
  return latencies
}
