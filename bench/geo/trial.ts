import { regionFrom } from '../../src/cli/ctl/ctl-scatter.js'
import type { KarstClient } from '../../src/client/client.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { equalBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { engineKeyOfText, waitCaughtUp } from '../../src/verify/cluster-access.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { farRttMs, shapeTwoCities } from '../../src/verify/zones/three-zones.js'
import type { ZoneCluster } from '../../src/verify/zones/zone-cluster.js'
import { wait, type Bench } from '../harness/bench.js'
import { BenchError, median } from '../harness/figures.js'
import { msOf } from '../harness/processes.js'

/** Latencies of requests from one zone, in ms, by the name of the request. */
export type Latencies = Readonly<Record<string, readonly number[]>>

export interface ClientReport {
  readonly byZone: Readonly<Record<string, Latencies>>
  readonly notes: readonly string[]
}

const samples = 9
/** Requests that open connections and fetch routes, and are not measured. */
const warmUps = 3

/** Keys below this one are in another region than the keys from it on, both raw and transactional ones. */
const secondRegion = 'z'
const engineKeyOfTxn = (key: string): Uint8Array => engineKeyOf(toTxnKey(0, key))
/** Written first, so that stale reads can find it. */
export const oldKey = { key: 'old', value: 'written first' } as const

/** An upper bound on the round trips to or from zone c that most of these requests made. */
export const longRoundTrips = (latenciesMs: readonly number[]): number => Math.floor(median(latenciesMs) / farRttMs)
export const secondsText = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`
export const tripsText = (latenciesMs: readonly number[]): string =>
  `${longRoundTrips(latenciesMs)} (${median(latenciesMs).toFixed(0)} ms)`

/** The cluster returned something else than was written. A client never treats this as mere unavailability. */
export class WrongDataError extends BenchError {}

/** @throws WrongDataError */
export function expectValue(what: string, found: Uint8Array | undefined, written: string | Uint8Array): void {
  if (found !== undefined && equalBytes(found, typeof written === 'string' ? utf8(written) : written)) return
  throw new WrongDataError(
    `wrong data: ${what} ${found === undefined ? 'is missing' : 'differs from what was written'}`,
  )
}

/** The latencies of a request that is repeated, without the first few. */
export async function sample(request: () => Promise<unknown>): Promise<number[]> {
  const latencies: number[] = []
  while (latencies.length < warmUps + samples) latencies.push(await msOf(request))
  return latencies.slice(warmUps)
}

/** A key that transactions increment. Each one checks that it reads what the last one wrote. */
export class Counter {
  #count = 0

  constructor(readonly key: string) {}

  async increment(client: KarstClient, pessimistic = false): Promise<void> {
    await client.transact(
      async txn => {
        const found = await (pessimistic ? txn.getForUpdate(this.key) : txn.get(this.key))
        expectValue(this.key, found ?? utf8('0'), String(this.#count))
        txn.put(this.key, String(this.#count + 1))
      },
      { pessimistic },
    )
    this.#count++
  }

  async check(client: KarstClient): Promise<void> {
    expectValue(this.key, await client.snapshot().get(this.key), String(this.#count))
  }
}

/** The cluster that all clients share. */
export class Trial {
  /** When `oldKey` was committed. */
  oldKeyAtMs = NaN

  constructor(
    readonly cluster: ZoneCluster,
    readonly bench: Bench,
  ) {}

  async prepare(): Promise<void> {
    const { admin } = this.cluster
    for (const key of [engineKeyOfText(secondRegion), engineKeyOfTxn(secondRegion)]) await regionFrom(admin, key)
    await admin.client.transact(txn => {
      txn.put(oldKey.key, oldKey.value)
    })
    this.oldKeyAtMs = performance.now()
  }

  /** Undoes what a client has changed in the network, and waits until the leaders are in a and all replicas have caught up. */
  async reset(): Promise<void> {
    const { cluster } = this
    cluster.closeClients()
    cluster.network.heal()
    shapeTwoCities(cluster.network)
    await cluster.settle()
    await waitCaughtUp(cluster.processes, cluster.admin, patienceMs)
  }

  /** Rejects after Ctrl-C. */
  pause(ms: number): Promise<void> {
    return wait(this.bench, ms)
  }

  /** A client that has connected, as `connect` returns it. */
  async client(...of: Parameters<ZoneCluster['client']>): Promise<KarstClient> {
    const client = this.cluster.client(...of)
    await client.warmUp()
    return client
  }
}
