import { fromHex, toHex } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { ApiError } from '../common/http/api-error.js'
import { Input } from '../common/http/input.js'
import { regionId, type StoreId } from '../common/ids.js'
import type { KeyView } from '../gateway/keys/key-view.js'
import type { StoreApi } from '../store/api.js'
import { socketLibraryStatus } from '../transport/sockets/server-library.js'
import type { PeerInfo } from '../wire/messages.js'
import type { StoreSettings } from '../config/store-schema.js'
import type { LiveConfig } from '../config/live.js'
import { changeSettings } from '../config/store-config.js'
import { withSections } from './config-page.js'
import { gcRatioIn, gcRatioPage, setGcRatio } from './gc-ratio.js'
import type { BrGcPause } from '../backup/export/gc-pause.js'
import { pageHandlerOf, type PagesOf } from './routes.js'
import { storeHtml } from './store-html.js'
import type { NodeMetrics } from '../metrics/metrics.js'
import type { NodeState, PageHandlers, ReadyCheck, StatusPage, StatusPages, StatusRequest } from './status-http.js'
import { karstVersion } from '../runtime/version.js'
import { cacheBytesOf } from '../config/cache-size.js'

/** The data behind a store's status pages. */
export interface StorePageSource {
  readonly name: string
  readonly env: Env
  readonly settings: StoreSettings
  readonly state: NodeState
  readonly clusterId: bigint
  readonly storeId: StoreId | 0
  readonly address: string
  readonly startedAtWallMs: number
  /** The start time, on the monotonic clock, because the wall clock may step back. */
  readonly startedAtMs: number
  /** The running store; undefined until it has recovered. */
  readonly store: StoreApi | undefined
  readonly pdContactAtMs: number
  readonly freeBytes: number | undefined
  readonly config: LiveConfig | undefined
}

/** PD counts as unreachable after this many heartbeat intervals without a response. */
const heartbeatsMissedMax = 4
const cacheKey = 'storage.block-cache.capacity'
/**
 * The import thread count that BR reads from a store's configuration. BR restores 8 regions at a time per thread. With more threads,
 * a region's first files could expire before its last ones are staged. Without this key BR restores none, and waits forever.
 */
const importThreads = { 'import.num-threads': 2 }
const regionsShownMax = 1_000

/** What BR's point-in-time restore needs from the pages. */
export interface RestorePorts {
  readonly gcPause: BrGcPause
  readonly isTidbHost: (address: string) => Promise<boolean>
}

export function storePages(
  source: StorePageSource,
  metrics: NodeMetrics,
  standardView = (): KeyView => '1',
  restore?: RestorePorts,
): StatusPages {
  const handlers: PageHandlers<PagesOf<'store'>> = {
    'GET /': () => ({
      kind: 'html',
      body: storeHtml(`karst ${source.name} (store ${source.storeId})`, source.settings.pdAddresses),
    }),
    'GET /regions': ({ query }) => regionsPage(source, query),
    'GET /region/{id}': ({ path }) => regionPage(source, path),
    'POST /config': request => setConfig(source, request, restore?.gcPause),
  }
  return {
    metrics,
    status: () => storeStatus(source),
    ready: () => storeReady(source),
    live: () => [{ name: 'state', ok: source.state !== 'stopping', detail: source.state }],
    isTidbHost: restore?.isTidbHost,
    config: async headers => {
      const gcRatio = restore && (await gcRatioPage(restore.gcPause))
      const isTidb = isClusterConfigQuery(headers)
      const flat = Object.fromEntries(
        Object.entries(source.config?.all() ?? {}).filter(([key]) => !(isTidb && perNodeKeys.has(key))),
      )
      // TiKV's clients read the nested keys to choose their API version, and they use the standard port. TiDB merges both shapes.
      const view = standardView()
      // TiDB parses neither an automatic size nor the unit B.
      const cache = source.config && {
        [cacheKey]: `${Math.round(cacheBytesOf(source.config.values.number(cacheKey)) / 2 ** 20)}MiB`,
      }
      const api = { 'storage.api-version': view === '2' ? 2 : 1, 'storage.enable-ttl': view !== '1' }
      const page = withSections({ ...flat, ...cache, ...api, ...gcRatio, ...importThreads })
      return isTidb ? page : { ...page, ...flat }
    },
    page: request => pageHandlerOf(handlers, request)?.(request),
  }
}

/** TiDB's INSPECTION_RESULT warns about every key that differs between stores, apart from a fixed list of TiKV's own keys. */
const perNodeKeys = new Set([
  'server.grpc-addr',
  'server.standard-grpc-addr',
  'server.advertise-standard-grpc-addr',
  'pd.register-after',
  'pd.serve-after',
])
/** TiDB sends this header, which has no meaning for a store, when it fills CLUSTER_CONFIG. */
const isClusterConfigQuery = (headers: StatusRequest['headers']): boolean => 'pd-allow-follower-handle' in headers

/** A store has no status token, so only admins get here, and TiDB's hosts, which may only pause and resume GC. */
async function setConfig(
  { env, config }: StorePageSource,
  { body, query, trust, sender = '' }: StatusRequest,
  gcPause: BrGcPause | undefined,
): Promise<StatusPage | undefined> {
  const gcRatio = gcPause && gcRatioIn(body)
  if (gcRatio === undefined && trust === 'tidb') {
    const error =
      'POST is accepted from this machine only: send it to 127.0.0.1 or localhost, or list the sender in security.admin-hosts'
    return { kind: 'json', code: 403, body: { error } }
  }
  try {
    const isSaved = new Input('persist', query.get('persist') ?? 'true').pick({ true: true, false: false })
    if (gcRatio !== undefined) await setGcRatio(gcPause!, gcRatio)
    else if (config === undefined) return undefined
    else changeSettings(env, config, body, sender, isSaved)
    return { kind: 'json', body: 'The configuration is updated.' }
  } catch (error) {
    if (!(error instanceof ApiError)) throw error
    return { kind: 'json', code: error.status, body: { code: error.code, error: error.message } }
  }
}

function storeStatus(source: StorePageSource): Record<string, unknown> {
  const { env, settings, store } = source
  return {
    role: 'store',
    name: source.name,
    version: karstVersion(),
    pid: process.pid,
    state: source.state,
    storeId: source.storeId,
    clusterId: source.clusterId,
    address: source.address,
    pd: settings.pdAddresses,
    labels: settings.labels,
    startedAt: new Date(source.startedAtWallMs).toISOString(),
    uptimeSeconds: Math.round((env.clock.monotonicMs() - source.startedAtMs) / 1000),
    sockets: socketLibraryStatus(settings.connections.sockets),
    stats: store?.stats() ?? null,
  }
}

function storeReady(source: StorePageSource): readonly ReadyCheck[] {
  const { env, settings, store } = source
  const silentMs = env.clock.monotonicMs() - source.pdContactAtMs
  const isInContact = silentMs < settings.raft.storeHeartbeatMs * heartbeatsMissedMax
  const contactText = Number.isFinite(silentMs)
    ? `responded ${Math.round(silentMs / 100) / 10} s ago`
    : 'no response yet'
  const pdDetail = isInContact ? contactText : `${contactText}; the store still serves the regions that it leads`
  const checks: ReadyCheck[] = [
    { name: 'state', ok: source.state === 'serving', detail: source.state },
    // Always ok: leaders keep serving without PD, and marking all stores unready would turn a PD outage into a full one.
    { name: 'pd', ok: true, detail: pdDetail },
  ]
  if (store === undefined) return checks
  const peers = store.peers(0)
  // A learner or an empty replica is in no quorum. It never campaigns, so it may learn only after minutes that it was removed.
  const leaderless = peers.filter(
    ({ leaderId, peerId, region }) =>
      leaderId === 0 && region.peers.some(one => one.peerId === peerId && one.role !== 'learner'),
  )
  const shown = leaderless
    .slice(0, 5)
    .map(peer => peer.region.regionId)
    .join(', ')
  checks.push({
    name: 'regions',
    ok: leaderless.length === 0,
    detail:
      leaderless.length === 0
        ? `${peers.filter(peer => peer.leaderId !== 0).length} with a leader`
        : `${leaderless.length} of ${peers.length} without a leader: ${shown}`,
  })
  const { freeBytes } = source
  if (freeBytes !== undefined) {
    const { reserveDiskBytes } = settings.raft
    const { isDiskFull, availableBytes } = store.stats()
    const hasReserve = freeBytes >= reserveDiskBytes
    const free = `${Math.round(freeBytes / 2 ** 20)} MiB free, ${reserveDiskBytes / 2 ** 20} MiB reserved`
    // The Raft log's volume can be full while the data's volume is not.
    const full = `; writes are refused, because a volume of the store has only ${Math.round(availableBytes / 2 ** 20)} MiB free`
    checks.push({ name: 'disk', ok: hasReserve && !isDiskFull, detail: hasReserve && isDiskFull ? free + full : free })
  }
  return checks
}

function regionsPage(source: StorePageSource, query: URLSearchParams): StatusPage {
  const peers = source.store?.peers(0) ?? []
  const from = fromHex(query.get('key') ?? '') === undefined ? '' : (query.get('key') ?? '').toLowerCase()
  const rows = peers
    .map(peerView)
    .filter(row => row.startKey >= from)
    .sort((left, right) => (left.startKey < right.startKey ? -1 : 1))
  return { kind: 'json', body: { count: peers.length, regions: rows.slice(0, regionsShownMax) } }
}

function regionPage(source: StorePageSource, path: string): StatusPage | undefined {
  const match = /^\/region\/(\d{1,15})$/.exec(path)
  if (match === null) return undefined
  const id = regionId(Number(match[1]))
  const peer = id === 0 ? undefined : source.store?.peers(id)[0]
  return peer === undefined
    ? { kind: 'json', code: 404, body: { error: `no replica of region ${id} here` } }
    : { kind: 'json', body: peerView(peer) }
}

function peerView(peer: PeerInfo): { readonly startKey: string } & Record<string, unknown> {
  const { region, ...raft } = peer
  return {
    regionId: region.regionId,
    startKey: toHex(region.startKey),
    endKey: toHex(region.endKey),
    epoch: region.epoch,
    peers: region.peers,
    ...raft,
  }
}
