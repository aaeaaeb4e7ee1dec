import type { CertificateFiles } from '../../src/security/test-authority.js'
import { BenchError } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import { fewRegionsMax } from '../systems/go-client.js'
import { callPd } from '../systems/pd-http.js'
import { storeCount } from '../systems/tikv-cluster.js'

/** The fields of PD's JSON that are read here. */
interface Region {
  readonly id: number
  readonly start_key: string
  readonly peers?: readonly { readonly store_id: number; readonly role_name: string }[]
  readonly pending_peers?: readonly unknown[] | null
  readonly leader?: { readonly store_id?: number }
}

const settleMsMax = 300_000

/** @returns the store that should lead each of these, so that all lead equal shares after the fewest transfers */
export function evenOut(leaders: readonly number[], stores: readonly number[]): number[] {
  const counts = new Map(stores.map(store => [store, leaders.filter(leader => leader === store).length]))
  const share = Math.ceil(leaders.length / stores.length)
  return leaders.map(leader => {
    if ((counts.get(leader) ?? Infinity) <= share) return leader
    const least = stores.reduce((one, other) => (counts.get(other)! < counts.get(one)! ? other : one))
    if (counts.has(leader)) counts.set(leader, counts.get(leader)! - 1)
    counts.set(least, counts.get(least)! + 1)
    return least
  })
}

const votersOf = ({ peers = [] }: Region): number[] =>
  peers
    .filter(peer => peer.role_name === 'Voter')
    .map(peer => peer.store_id)
    .sort((left, right) => left - right)

/**
 * Waits until every region has three up-to-date voters, and the stores lead the regions in turn, in key order. Of many regions, they
 * only lead equal shares. It uses only PD's HTTP API, so karst and TiKV get the same placement.
 */
export async function spreadLeaders(address: string, signal: AbortSignal, tls?: CertificateFiles): Promise<void> {
  let pending = 'PD lists no region'
  for (const untilMs = performance.now() + settleMsMax; performance.now() < untilMs; await pause(500)) {
    signal.throwIfAborted()
    const { regions } = (await callPd(address, 'regions', undefined, tls)) as {
      readonly regions?: readonly Region[] | null
    }
    const sorted = (regions ?? []).toSorted((left, right) => (left.start_key < right.start_key ? -1 : 1))
    let isSettled = sorted.length > 0
    const leaders = sorted.map(({ leader }) => leader?.store_id ?? 0)
    const even = sorted.length > fewRegionsMax ? evenOut(leaders, votersOf(sorted[0]!)) : []
    for (const [at, region] of sorted.entries()) {
      const [{ id, pending_peers: behind, leader }, voters] = [region, votersOf(region)]
      const target = voters.length === storeCount && !behind?.length ? (even[at] ?? voters[at % storeCount]) : undefined
      if (target !== undefined && leader?.store_id === target) continue
      isSettled = false
      pending =
        target === undefined
          ? `region ${id} does not have ${storeCount} up-to-date voters`
          : `store ${target} does not lead region ${id}`
      if (target === undefined) continue
      // PD refuses a second operator while the first one runs.
      await callPd(address, 'operators', { name: 'transfer-leader', region_id: id, to_store_id: target }, tls).catch(
        () => undefined,
      )
    }
    if (isSettled) return
  }
  throw new BenchError(`${pending} after ${settleMsMax / 1_000} s`)
}
