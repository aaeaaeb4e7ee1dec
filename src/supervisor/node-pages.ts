/** The status pages of a whole node. */
import { pageHandlerOf, type PagesOf } from '../http/routes.js'
import { storeHtml } from '../http/store-html.js'
import type { NodeState, PageHandlers, ReadyCheck, StatusPages } from '../http/status-http.js'
import { withSections } from '../http/config-page.js'
import type { LiveConfig } from '../config/live.js'
import { exposition } from '../runtime/metrics/exposition.js'
import { karstVersion } from '../runtime/version.js'
import type { DiskSummary } from './layout.js'
import { slotName } from './record.js'
import type { StoreProcess } from './store-process.js'

/** One store in `/status`, and in the line that `--json` prints. */
export interface StoreSummary {
  readonly number: number
  /** The store's id; 0 until it has registered. */
  readonly storeId: number
  /** The state of the store's process, or `draining`, `removed`, or `failed` if its disk is not usable. */
  readonly state: string
  /** The reason for the store's state; '' while it serves normally. */
  readonly detail: string
  readonly pid: number | null
  readonly restarts: number
  readonly address: string
  readonly statusAddress: string
  readonly standardGrpcAddress: string
  readonly grpcAddress: string
  readonly dataDir: string
}

export interface NodeFace {
  readonly state: NodeState
  readonly nodeId: string
  readonly host: string
  readonly statusAddress: string
  readonly statusLine: string
  readonly config: LiveConfig
  readonly stores: readonly StoreSummary[]
  readonly disks: readonly DiskSummary[]
  /** A store's process; undefined if the store is no longer meant to run. */
  processOf(number: number): Pick<StoreProcess, 'page' | 'state'> | undefined
}

export const storeName = ({ storeId, number }: Pick<StoreSummary, 'storeId' | 'number'>): string =>
  storeId === 0 ? slotName(number) : `store-${storeId}`

export function nodePages(face: NodeFace): StatusPages {
  const pd = face.config.values.list('pd.endpoints')
  const error =
    "settings are changed online for each store: use `karst ctl config set store`, or a store's address from /status"
  const handlers: PageHandlers<PagesOf<'all'>> = {
    'GET /': () => ({ kind: 'html', body: storeHtml(`karst node ${face.host}`, pd) }),
    'POST /config': () => ({ kind: 'json', code: 400, body: { code: 'InvalidArgument', error } }),
  }
  return {
    metrics: { text: () => nodeMetrics(face) },
    status: () => ({
      role: 'node',
      nodeId: face.nodeId,
      host: face.host,
      version: karstVersion(),
      pid: process.pid,
      state: face.state,
      pd,
      uptimeSeconds: Math.round(process.uptime()),
      stores: face.stores,
      disks: face.disks,
    }),
    ready: () => nodeReady(face),
    live: () => [{ name: 'state', ok: face.state !== 'stopping', detail: face.state }],
    config: () => withSections(face.config.all()),
    page: request => pageHandlerOf(handlers, request)?.(request),
  }
}

/** A node is ready when all its stores are, and all its disks work. */
async function nodeReady(face: NodeFace): Promise<readonly ReadyCheck[]> {
  const ofStores = await Promise.all(
    face.stores.map(async (store): Promise<readonly ReadyCheck[]> => {
      const name = storeName(store)
      const running = face.processOf(store.number)
      const own = {
        name,
        ok: running === undefined ? store.state !== 'failed' : running.state === 'serving',
        detail: store.detail || store.state,
      }
      if (running?.state !== 'serving') return [own]
      const checks = await running.page('ready')
      if (checks === undefined) return [{ name, ok: false, detail: 'does not respond' }]
      return [
        own,
        ...checks.filter(check => check.name !== 'state').map(check => ({ ...check, name: `${name}/${check.name}` })),
      ]
    }),
  )
  const ofDisks = face.disks.map(({ dataDir, problem }, at) => ({
    name: `disk-${at + 1}`,
    ok: problem === '',
    detail: problem || dataDir,
  }))
  return [{ name: 'state', ok: face.state === 'serving', detail: face.statusLine }, ...ofDisks, ...ofStores.flat()]
}

async function nodeMetrics(face: NodeFace): Promise<string> {
  const { stores } = face
  const texts = await Promise.all(stores.map(async ({ number }) => await face.processOf(number)?.page('metrics')))
  const gauges: Record<string, number> = {
    node_stores: stores.length,
    node_supervisor_resident_memory_bytes: process.memoryUsage.rss(),
  }
  for (const [at, { storeId, address, state, restarts }] of stores.entries()) {
    const labels = `{node="${address}",store="${storeId}"}`
    gauges[`node_store_up${labels}`] = Number(texts[at] !== undefined)
    gauges[`node_store_draining${labels}`] = Number(state === 'draining' || state === 'removed')
    gauges[`node_store_restarts_total${labels}`] = restarts
  }
  for (const { dataDir, problem } of face.disks)
    gauges[`node_disk_up{dir="${dataDir.replace(/["\p{Cc}\u2028\u2029]/gu, '?')}"}`] = Number(problem === '')
  return mergeExpositions([await exposition(gauges, {}), ...texts.filter(text => text !== undefined)])
}

/**
 * Joins pages in Prometheus' text format, whose series differ in their labels. The format allows each family only once, with all its
 * samples together. Only karst's own families are kept, because the others have no labels.
 */
export function mergeExpositions(texts: readonly string[]): string {
  const families = new Map<string, string[]>()
  for (const family of texts.flatMap(text => text.split(/^(?=# HELP )/m))) {
    const [head = '', name] = /^# HELP (karst_\S+) .*\n# TYPE .*\n/.exec(family) ?? []
    const samples = family.substring(head.length).trimEnd()
    if (name === undefined || samples === '') continue
    if (!families.has(name)) families.set(name, [head])
    families.get(name)!.push(`${samples}\n`)
  }
  return [...families.values()].flat().join('')
}
