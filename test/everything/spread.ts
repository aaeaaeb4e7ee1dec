/**
 * The regions of `--regions`. Each has one row, which is read and overwritten after every step and is idle otherwise, as most regions of
 * a large cluster are. They lie among TiDB's keys, because only those can be given a region label, which keeps PD from merging them.
 */
import assert from 'node:assert/strict'
import { inParallel } from '../../bench/harness/processes.js'
import { callPd } from '../../bench/systems/pd-http.js'
import { callLeader } from '../../src/cli/ctl/call-leader.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { v1Keyspace } from '../../src/client/v1-keyspace.js'
import { equalBytes, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { RegionId } from '../../src/common/ids.js'
import type { KarstClient } from '../../src/index.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { Site } from './site.js'
import { textOf } from './tenant.js'

const regionsPerPart = 100
const rowsPerTxn = 20
const lanes = 4

/** Between TiDB's metadata, which starts with m, and its tables, which start with t. */
const keyOf = (at: number): Uint8Array => encodeBytes(utf8(`spread/${String(at).padStart(6, '0')}`))
const boundaryOf = (at: number): Uint8Array => engineKeyOf(toTxnKey(v1Keyspace, keyOf(at)))

export class Spread {
  /** The value of every row. */
  #round = 0

  private constructor(
    readonly site: Site,
    readonly client: KarstClient,
    readonly count: number,
  ) {}

  static async create(site: Site, count: number): Promise<Spread> {
    const rule = {
      id: 'spread',
      rule_type: 'key-range',
      labels: [{ key: 'merge_option', value: 'deny' }],
      data: [{ start_key: toHex(keyOf(0)), end_key: toHex(keyOf(count)) }],
    }
    await callPd(site.processes.pdAddresses[0]!, 'config/region-label/rule', rule, site.ca.filesOf('admin'))
    const boundaries = Array.from({ length: count + 1 }, (_, at) => boundaryOf(at))
    // A few regions are scattered first. Otherwise all would start on the same stores, and PD would move half of their replicas.
    const firsts = boundaries.filter((_, at) => at % regionsPerPart === 0 || at === count)
    await splitAt(site, firsts)
    await scatter(site, firsts.slice(0, -1))
    for (let at = 0; at + 1 < count; at += regionsPerPart)
      await splitAt(site, boundaries.slice(at + 1, Math.min(at + regionsPerPart, count)))
    const client = await site.connect('admin', { keyspace: v1Keyspace, allowV1Keys: true, timeoutMs: patienceMs })
    const spread = new Spread(site, client, count)
    await spread.#write()
    return spread
  }

  /** Checks that no region was merged and that each has its last write, and then writes to each. */
  async visit(): Promise<void> {
    const { client, count, site } = this
    const countRegions = async (): Promise<true> => {
      const { length } = await site.admin.pd.scanRegions(boundaryOf(0), boundaryOf(count), 0)
      assert.ok(length >= count, `PD lists ${length} of the ${count} regions`)
      return true
    }
    await waitFor('the regions of --regions', patienceMs, countRegions, 1_000)
    const keys = Array.from({ length: count }, (_, at) => keyOf(at))
    const values = await waitFor('a read of every region', patienceMs, () => client.snapshot().batchGet(keys), 1_000)
    for (const at of keys.keys())
      assert.equal(textOf(values[at]), String(this.#round), `the row of spread region ${at}`)
    this.#round++
    await this.#write()
  }

  /** A transaction whose outcome is unknown is repeated, which writes the same values. */
  async #write(): Promise<void> {
    await inParallel(Math.ceil(this.count / rowsPerTxn), lanes, async batch => {
      const first = batch * rowsPerTxn
      const end = Math.min((batch + 1) * rowsPerTxn, this.count)
      const write = async (): Promise<true> => {
        await this.client.transact(async txn => {
          for (let at = first; at < end; at++) await txn.put(keyOf(at), String(this.#round))
        })
        return true
      }
      await waitFor('a write to every region', patienceMs, write, 1_000)
    })
  }
}

/** @param keys  in order, and in one region */
async function splitAt({ admin }: Site, keys: readonly Uint8Array[]): Promise<void> {
  const last = keys.at(-1)!
  const poll = async (): Promise<true | undefined> => {
    const route = await admin.pd.getRegion(last)
    if (route !== undefined && equalBytes(route.region.startKey, last)) return true
    await callLeader(
      admin,
      () => admin.pd.getRegion(last),
      'SplitRegion',
      context => ({ context, keys }),
    )
    return undefined
  }
  await waitFor(`${keys.length} splits`, patienceMs, poll, 200)
}

/** Scatters the regions that start at the keys. A move that fails is left to the balancer. */
async function scatter({ admin: { pd } }: Site, keys: readonly Uint8Array[]): Promise<void> {
  const regionAt = async (key: Uint8Array): Promise<RegionId | undefined> => {
    const { region } = (await pd.getRegion(key)) ?? {}
    return region && equalBytes(region.startKey, key) ? region.regionId : undefined
  }
  const ids = await Promise.all(keys.map(key => waitFor('a new region', patienceMs, () => regionAt(key), 200)))
  let left = ids
  const isAccepted = async (): Promise<true | undefined> => {
    const refused = await pd.scatterRegions(left, 'spread')
    left = left.filter(id => refused.some(({ regionId }) => regionId === id))
    return left.length === 0 || undefined
  }
  await waitFor('a scatter', patienceMs, isAccepted, 1_000)
  const isDone = async (): Promise<true | undefined> =>
    (await pd.getOperators(ids)).every(({ status }) => status !== 'running' && status !== 'waiting') || undefined
  await waitFor('the end of a scatter', patienceMs, isDone, 500)
}
