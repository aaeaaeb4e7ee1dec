/** The region that contains a key, with the state that each replica reports itself. */
import { notFound } from '../common/http/api-error.js'
import { parameter } from '../common/http/input.js'
import { regionId } from '../common/ids.js'
import { keepsVote, type PeerRef } from '../common/cluster/region.js'
import { keyText } from '../pd/core/key-text.js'
import type { RegionRecord } from '../pd/core/regions/region-record.js'
import type { Leadership } from '../pd/leadership.js'
import { attemptOf, expecting, storeRef } from '../transport/api.js'
import type { PeerInfo } from '../wire/messages.js'
import { keyKinds, type Located, type ReplicaRow } from './api.js'
import { estimateBytesMin } from './format.js'
import { borderLabel, rangeLabel } from './key-label.js'
import { engineKeyOfQuery } from './key-search.js'
import { responseMsMax } from './store-probe.js'
import type { DashboardPort } from './survey.js'

/** A region without a leader never reports to a new PD leader, which then has only its predecessor's record. */
export const regionOf = (
  { tree, routes }: Leadership,
  find: (tree: Leadership['routes']['tree']) => RegionRecord | undefined,
): RegionRecord | undefined => find(tree) ?? find(routes.tree)

/** Rejects with ApiError. */
export async function locate(port: DashboardPort, leadership: Leadership, query: URLSearchParams): Promise<Located> {
  const kind = parameter(query, 'kind').or('raw').choice(keyKinds)
  const key = kind === 'region' ? undefined : engineKeyOfQuery(kind, query)
  const region = regionOf(leadership, tree =>
    key === undefined ? tree.byId(regionId(parameter(query, 'key').id())) : tree.byKey(key),
  )
  if (region === undefined)
    throw notFound(key === undefined ? `PD knows no region ${query.get('key')}` : 'PD knows no region for this key')
  const peers = region.peers()
  const reports = await Promise.all(peers.map(peer => reportOf(port, region, peer)))
  const replicas = peers.map((peer, at) => replicaRow(region, peer, reports[at]!))
  const voters = peers.flatMap((peer, at) => (keepsVote(peer) ? [reports[at]!] : []))
  const hasQuorum = 2 * voters.filter(report => typeof report !== 'string').length > voters.length
  return {
    key: key === undefined ? null : borderLabel(keyText(key)),
    regionId: region.regionId,
    ...rangeLabel(region),
    replicas,
    approximateBytes: region.approximateBytes,
    approximateKeys: region.approximateKeys,
    isSizeKnown: region.isMeasured && region.approximateBytes >= estimateBytesMin,
    isAvailable: hasQuorum && replicas.some(one => one.state === 'leader'),
  }
}

type Report = PeerInfo | 'no answer' | 'missing'

async function reportOf(
  { pd, openChannel }: DashboardPort,
  { regionId }: RegionRecord,
  { storeId }: PeerRef,
): Promise<Report> {
  const store = pd.state.stores.get(storeId)
  if (store === undefined || store.state === 'tombstone') return 'missing'
  const channel = expecting(storeRef(storeId), openChannel(store.address))
  const response = await channel
    .call('ListPeers', { regionId }, { ...attemptOf(responseMsMax), countsLookUp: true })
    .finally(() => {
      channel.close()
    })
  return response.answered && response.result.ok ? (response.result.value.peers[0] ?? 'missing') : 'no answer'
}

function replicaRow(region: RegionRecord, { storeId, peerId, role }: PeerRef, report: Report): ReplicaRow {
  if (typeof report === 'string') return { storeId, peerId, role, state: report, raft: null }
  const { term, committed, applied } = report
  const state =
    report.role === 'leader'
      ? 'leader'
      : report.leaderId === 0
        ? 'no leader'
        : region.down.some(one => one.peerId === peerId)
          ? 'down'
          : region.pending.includes(peerId)
            ? 'catching up'
            : 'follower'
  return { storeId, peerId, role, state, raft: { term, committed, applied } }
}
