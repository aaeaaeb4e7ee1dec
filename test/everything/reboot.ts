/** The step `reboot`: a host is down for minutes under load. Its stores must get what they missed from the Raft logs. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { metric } from '../../bench/harness/figures.js'
import { regionId, storeId } from '../../src/common/ids.js'
import { storeRef } from '../../src/transport/api.js'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import type { PeerInfo } from '../../src/wire/messages.js'
import { compareReplicas } from './checks.js'
import type { Load } from './load.js'
import { keptEntriesText, missedWrites } from './oracles.js'
import type { Step } from './plan.js'
import { nameOf, type Site } from './site.js'

const keptMetric = 'karst_raft_log_kept_bytes'

function replicasOn(site: Site, node: NodeProcess): Promise<PeerInfo[]> {
  const list = async (): Promise<PeerInfo[]> => {
    const replicas: PeerInfo[] = []
    for (const store of await site.storesOf(node)) {
      const call = await site.admin
        .channel(store.address, storeRef(storeId(store.storeId)))
        .call('ListPeers', { regionId: regionId(0) }, { timeoutMs: 30_000 })
      assert.ok(call.answered && call.result.ok, `store ${store.storeId} does not list its replicas`)
      replicas.push(...call.result.value.peers)
    }
    return replicas
  }
  return waitFor(`the replicas of ${nameOf(node)}`, patienceMs, list, 500)
}

/** Waits until the node has applied what is committed in `goal`. Regions that are merged meanwhile are left out. */
async function untilCaughtUp(site: Site, node: NodeProcess, goal: readonly PeerInfo[]): Promise<PeerInfo[]> {
  const committed = new Map(goal.map(peer => [peer.region.regionId, peer.committed]))
  const poll = async (): Promise<PeerInfo[]> => {
    const own = await replicasOn(site, node)
    const isDone = ({ region, applied }: PeerInfo): boolean => applied >= (committed.get(region.regionId) ?? 0)
    const done = new Set(own.filter(isDone).map(({ region }) => region.regionId))
    const late = (await site.regions()).filter(({ region }) => !done.has(region.regionId))
    assert.ok(late.length === 0, `${late.length} regions are behind, such as ${late[0]?.region.regionId}`)
    return own
  }
  return await waitFor(`${nameOf(node)} catches up`, site.rebuildMsMax, poll, 1_000)
}

/** @returns the regions of the snapshots that the node has logged since its start at this offset of its log */
async function snapshotsOf(site: Site, node: NodeProcess, offset: number): Promise<number[]> {
  let received = 0
  for (const store of await site.storesOf(node))
    received += metric(await site.page(store, '/metrics'), 'karst_snapshots_received_total', '') ?? NaN
  const poll = (): number[] => {
    const log = readFileSync(site.processes.logPath(node)).subarray(offset).toString()
    const regions = [...log.matchAll(/ snapshot\.received region=(\d+)/g)].map(([, id]) => Number(id))
    assert.ok(regions.length >= received, `its log has ${regions.length} of ${received} snapshots`)
    return regions
  }
  return await waitFor(`the snapshots of ${nameOf(node)}`, patienceMs, poll, 200)
}

/** The largest size of a log that keeps entries, among the stores that are up. */
async function keptWithout(site: Site, absent: NodeProcess): Promise<number> {
  const sizes: number[] = []
  for (const node of site.nodes.filter(one => one !== absent))
    for (const store of await site.storesOf(node))
      sizes.push(metric(await site.page(store, '/metrics'), keptMetric, '') ?? NaN)
  return Math.max(...sizes)
}

/** Log GC considers a region only once it has some hundred entries, which the load of a short reboot may not write. This adds them. */
export function untilKept(site: Site, absent: NodeProcess): Promise<string> {
  const poll = async (): Promise<string> => {
    for (let count = 0; count < 64; count++) await site.admin.client.raw.put('log-filler', '')
    return keptEntriesText(await keptWithout(site, absent))
  }
  return waitFor('kept entries', patienceMs, poll, 200)
}

async function untilNothingKept(site: Site): Promise<void> {
  const poll = async (): Promise<true> => {
    const kept = await site.metrics(keptMetric)
    assert.ok(Math.max(...kept) === 0, `the stores keep ${kept.join(', ')} bytes`)
    return true
  }
  await waitFor('the release of the kept entries', patienceMs, poll, 1_000)
}

/** Run it without an index build. A replica that misses an ingest may need a snapshot, because the staged file expires. */
export async function reboot({ site, workers, spread }: Load, { host, forMs }: Step): Promise<string> {
  const node = site.nodes[host]!
  const member = site.processes.members[host]!
  const before = await replicasOn(site, node)
  let goal: PeerInfo[]
  let offset: number
  let kept: string
  try {
    for (const one of [node, member]) assert.equal(await site.processes.stop(one), 0, `the exit code of ${nameOf(one)}`)
    await Promise.all([sleep(forMs), workers.progress().then(() => spread?.visit())])
    kept = await untilKept(site, node)
    await workers.progress()
    goal = await replicasOn(site, site.nodes[0]!)
    offset = readFileSync(site.processes.logPath(node)).length
  } finally {
    for (const one of [member, node]) site.launch(one)
  }
  const returnedMs = performance.now()
  await site.untilWhole()
  const missed = missedWrites(before, goal, await untilCaughtUp(site, node, goal))
  const seconds = Math.round((performance.now() - returnedMs) / 1_000)
  assert.ok(missed.length > 0, `no replica of ${nameOf(node)} has missed a write`)
  const copied = (await snapshotsOf(site, node, offset)).filter(id => missed.includes(id))
  assert.ok(copied.length === 0, `${copied.length} regions needed a snapshot, such as ${copied.slice(0, 5).join(', ')}`)
  await untilNothingKept(site)
  return (
    `host ${host} was down for ${Math.round(forMs / 1_000)} s; ${missed.length} replicas caught up from the log ` +
    `within ${seconds} s of its start, and ${await compareReplicas({ site })}; ${kept}`
  )
}
