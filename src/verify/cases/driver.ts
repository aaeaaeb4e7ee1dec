import { KarstError } from '../../client/errors.js'
import { emptyBytes, equalBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { peerId, regionId, type RegionId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { PdRefusedError, PdUnavailableError } from '../../pd/api.js'
import { wireKeyOfText } from '../../rawkv/codec.js'
import type { PeerInfo, RequestContext } from '../../wire/messages.js'
import { patienceMs } from '../waiting.js'
import { CaseFailure, expect, type CaseCluster } from './api.js'

export interface Replica extends PeerInfo {
  readonly store: string
}

const timeoutMs = 3_000
const pollMs = 300

export const contextOf = ({ region, peerId: id }: Replica): RequestContext => ({
  regionId: region.regionId,
  epoch: region.epoch,
  peerId: id,
  timeoutMs,
})

/** The steps that cases are built from. Each waits for its result, and rejects with CaseFailure on a timeout. */
export class CaseDriver {
  constructor(readonly cluster: CaseCluster) {}

  pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.cluster.random() * list.length)]!
  }

  /** Polls `look` until it returns a result. Undefined, false, refusals and timeouts all mean "not yet". */
  async until<T>(what: string, poll: () => Promise<T | undefined | false>): Promise<T> {
    const endMs = this.cluster.nowMs() + patienceMs
    for (let last = ''; ; await this.cluster.sleep(pollMs)) {
      try {
        const found = await poll()
        if (found !== undefined && found !== false) return found
      } catch (error) {
        if (!(error instanceof KarstError || error instanceof PdRefusedError || error instanceof PdUnavailableError))
          throw error
        last = `; last error: ${error.message}`
      }
      if (this.cluster.nowMs() > endMs) throw new CaseFailure(`${what}: not within ${patienceMs} ms${last}`)
    }
  }

  /** Retries `act` until it succeeds. @returns the number of attempts */
  async insist(what: string, act: () => Promise<unknown>): Promise<number> {
    let attempts = 0
    return await this.until(what, () => {
      attempts++
      return act().then(() => attempts)
    })
  }

  put(key: string, value: string): Promise<number> {
    return this.insist(`put ${key}`, () => this.cluster.client.raw.put(key, value))
  }

  async mustGet(key: string, wanted: string | undefined): Promise<void> {
    const { value } = await this.until(`get ${key}`, async () => ({ value: await this.cluster.client.raw.get(key) }))
    const found = value && fromUtf8(value)
    expect(found === wanted, `${key} is ${found ?? 'absent'}, not ${wanted ?? 'absent'}`)
  }

  /** Sends one write directly to a replica, bypassing the client's routing. @returns `ok`, `unanswered`, or the kind of the error */
  async putAt(replica: Replica, key: string): Promise<string> {
    const request = { context: contextOf(replica), key: wireKeyOfText(0, key), value: utf8('direct'), ttlSeconds: 0 }
    const response = await this.cluster.channel(replica.store).call('RawPut', request, { timeoutMs })
    return !response.answered ? 'unanswered' : response.result.ok ? 'ok' : response.result.error.kind
  }

  /** The replicas that the stores report. Waits until every store has responded. */
  async replicas(stores = this.cluster.stores): Promise<readonly Replica[]> {
    const lists = await Promise.all(
      stores.map(store =>
        this.until(`the replicas of ${store}`, async () => {
          const response = await this.cluster.channel(store).call('ListPeers', { regionId: regionId(0) }, { timeoutMs })
          return (
            response.answered && response.result.ok && response.result.value.peers.map(peer => ({ ...peer, store }))
          )
        }),
      ),
    )
    return lists.flat()
  }

  /** @param id  omit it for the leader of any region */
  leader(id?: RegionId): Promise<Replica> {
    const leads = ({ role, region }: Replica): boolean =>
      role === 'leader' && region.regionId === (id ?? region.regionId)
    return this.until(
      'a leader',
      async () => (await this.replicas()).filter(leads).sort((left, right) => right.term - left.term)[0],
    )
  }

  /** PD's regions, once they cover all keys. */
  regions(): Promise<readonly Region[]> {
    return this.until('regions that cover the key space', async () => {
      const all = (await this.cluster.client.pd.scanRegions(emptyBytes, emptyBytes, 0)).map(route => route.region)
      // The first start key and the last end key are both empty, so the comparison can wrap around.
      return (
        all.at(-1)?.endKey.length === 0 &&
        all.every(({ startKey }, at) => equalBytes(startKey, all.at(at - 1)!.endKey)) &&
        all
      )
    })
  }

  /** Returns a peer with id 0 if the store has no replica of the region. */
  async peerOn(store: string, { peers }: Region): Promise<PeerRef> {
    const { pd } = this.cluster.client
    const { storeId } = await this.until(`the id of ${store}`, async () =>
      (await pd.getStores()).find(one => one.address === store),
    )
    return peers.find(peer => peer.storeId === storeId) ?? { peerId: peerId(0), storeId, role: 'learner' }
  }

  /** Changes the membership until the store has a voter of the region, or, without `isWanted`, no replica. */
  async setMember(id: RegionId, store: string, isWanted: boolean): Promise<void> {
    const { pd } = this.cluster.client
    await this.until(`${store} ${isWanted ? 'joins' : 'leaves'} region ${id}`, async () => {
      const { region } = (await pd.getRegionById(id)) ?? {}
      if (region === undefined) return false
      const peer = await this.peerOn(store, region)
      if (isWanted ? peer.role === 'voter' : peer.peerId === 0) return true
      const place = { regionId: id, epoch: region.epoch }
      await pd.addOperator(
        !isWanted && peer.role === 'learner'
          ? { kind: 'removePeer', ...place, peer }
          : { kind: 'changePeers', ...place, peers: [{ ...peer, role: isWanted ? 'voter' : 'learner' }] },
      )
      return false
    })
  }

  async restart(stores: readonly string[]): Promise<void> {
    await Promise.all(
      stores.map(async store => {
        await this.cluster.kill(store)
      }),
    )
    for (const store of stores) this.cluster.start(store)
  }

  /** Waits until the stores have exactly the replicas that PD lists, and each region's replicas are equal in all column families. */
  async converged(): Promise<void> {
    const idsOf = (peers: readonly { readonly peerId: number }[]): string =>
      peers
        .map(peer => peer.peerId)
        .sort()
        .join()
    await this.until(
      'stores have the replicas that PD lists, and no others',
      async () => idsOf(await this.replicas()) === idsOf((await this.regions()).flatMap(region => region.peers)),
    )
    for (const { regionId: id } of await this.regions())
      await this.until(`a check of region ${id}`, () => this.#isEqual(id))
  }

  async #isEqual(id: RegionId): Promise<boolean> {
    const leader = await this.leader(id)
    const context = contextOf(leader)
    const response = await this.cluster
      .channel(leader.store)
      .call('CheckRegion', { context, safePoint: tsZero }, context)
    if (!response.answered || !response.result.ok) return false
    const odd = response.result.value.replicas.filter(one => one.verdict !== 'equal')
    expect(
      odd.every(one => one.verdict === 'skipped'),
      `replicas of region ${id} are not equal: ${JSON.stringify(odd)}`,
    )
    return odd.length === 0
  }
}
