import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { packageRoot } from '#package'
import { fromUtf8 } from '../common/encoding/bytes.js'
import { ApiError } from '../common/http/api-error.js'
import { parameter } from '../common/http/input.js'
import { isRole } from '../common/roles.js'
import { actions, apiPrefix, type Playground } from '../dashboard/api.js'
import { Dashboard, type View } from '../dashboard/dashboard.js'
import type { MemberSample } from '../dashboard/activity.js'
import { responseMsMax } from '../dashboard/store-probe.js'
import type { DashboardPort } from '../dashboard/survey.js'
import type { PdNode } from '../pd/pd-node.js'
import { withoutScheme } from '../runtime/network/advertise.js'
import type { RpcChannel } from '../transport/api.js'
import { openChannel } from '../transport/outgoing/rpc-channel.js'
import { protocolVersion, type Hello } from '../wire/messages.js'
import { diskSpace } from '../runtime/files/files.js'
import { processLoad } from '../metrics/node-load.js'
import { karstVersion } from '../runtime/version.js'
import { forwardToLeader } from './leader-pages.js'
import { pageHandlerOf, pageNameOf, type PagesOf, type PagesWith } from './routes.js'
import type { RequestTimings } from '../metrics/request-timings.js'
import type { StatusPage, StatusPages, StatusRequest } from './status-http.js'

/** The dashboard's page, built by scripts/build.mjs. */
const bundle = join(packageRoot, 'dist/dashboard')
const index = ['index.html', 'text/html'] as const
type FilePage = PagesWith<{ response: 'file' }>
const files: Readonly<Record<FilePage, readonly [name: string, type: string]>> = {
  'GET /': index,
  'GET /dashboard': index,
  'GET /dashboard/': index,
  'GET /dashboard/main.js': ['main.js', 'text/javascript'],
  'GET /dashboard/style.css': ['style.css', 'text/css'],
  'GET /dashboard/icon.svg': ['icon.svg', 'image/svg+xml'],
}
/** PD's other pages. pd-pages.ts serves `POST /config`. */
type DataPage = Exclude<PagesOf<'pd'>, FilePage | 'POST /config'>
type WithRow<Name extends DataPage> = Name
type ViewPage = WithRow<`GET ${typeof apiPrefix}${View}`>
/** Forbids inline and cross-origin resources, and turning strings into markup. */
const headers = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
}

/** The path at which each PD member serves its own counters. The leader requests it for that member's dashboard page. */
const samplePath = `${apiPrefix}member-sample`

export interface DashboardHost extends Pick<DashboardPort, 'events' | 'logBackup'> {
  /** The data folder; undefined for an in-memory member. */
  readonly folder: string | undefined
  readonly channelTo: (memberId: number) => RpcChannel | undefined
}

/** The dashboard of one PD member, with a function that samples that member's own counters. */
export class MemberDashboard extends Dashboard {
  constructor(
    port: DashboardPort,
    readonly sample: () => MemberSample,
  ) {
    super(port)
  }
}

async function sampleFrom(channel: RpcChannel | undefined): Promise<MemberSample | undefined> {
  const request = { method: 'GET', path: samplePath, search: '', body: '', trust: 'token', cursor: '' }
  const response = await channel?.call('ForwardHttp', request, { timeoutMs: responseMsMax, countsLookUp: true })
  const page = response?.answered === true && response.result.ok ? response.result.value : undefined
  return page?.code === 200 ? (JSON.parse(fromUtf8(page.body)) as MemberSample) : undefined
}

export function openDashboard(node: PdNode, timings: RequestTimings, host: DashboardHost): MemberDashboard {
  const { env } = node
  const startedAtMs = env.clock.monotonicMs()
  const hello = (): Hello => ({ protocolVersion, clusterId: node.clusterId, role: 'client', nodeId: 0 })
  const sample = (): MemberSample => ({
    uptimeMs: Math.round(env.clock.monotonicMs() - startedAtMs),
    requests: timings.read(),
    process: processLoad(),
    version: karstVersion(),
    disk: host.folder === undefined ? null : diskSpace(host.folder),
  })
  return new MemberDashboard(
    {
      env,
      pd: node,
      events: host.events,
      logBackup: host.logBackup,
      openChannel: address => openChannel({ env, address, hello }),
      tsoBuckets: () => timings.read().find(({ kind }) => kind === 'Tso')?.buckets ?? [],
      members: () =>
        node.members().map(({ name, memberId, clientUrls, isLeader, role = '' }) => ({
          name,
          address: withoutScheme(clientUrls[0] ?? ''),
          role: isLeader ? 'leader' : role,
          answers: node.group.isAlive(memberId),
        })),
      nextTurn: () => new Promise(resolve => env.defer(resolve)),
      sampleMember: async name => {
        const member = node.members().find(one => one.name === name)
        return member === undefined
          ? undefined
          : member.isLeader
            ? sample()
            : await sampleFrom(host.channelTo(member.memberId))
      },
    },
    sample,
  )
}

/** Adds the dashboard. Its static files are public. Its data requires loopback, the status token or a certificate with a role. */
export const withDashboard = (
  pages: StatusPages,
  dashboard: MemberDashboard,
  playground: Playground | undefined,
): StatusPages => ({
  ...pages,
  page: async request => {
    const file = pageHandlerOf(files, request)
    if (file !== undefined) {
      const stored = await readFile(join(bundle, file[0]))
      // The page's links are relative, so that a reverse proxy can serve it under any path prefix.
      const body =
        file === index && request.path !== '/dashboard/'
          ? Buffer.from(String(stored).replaceAll('"./', '"dashboard/'))
          : stored
      return { kind: 'bytes', body, contentType: `${file[1]}; charset=utf-8`, headers }
    }
    if (!request.path.startsWith(apiPrefix)) return await pages.page?.(request)
    try {
      return await data(request, dashboard, playground)
    } catch (error) {
      if (!(error instanceof ApiError)) throw error
      return { kind: 'json', code: error.status, body: { error: error.message } }
    }
  },
})

async function data(
  request: StatusRequest,
  dashboard: MemberDashboard,
  playground: Playground | undefined,
): Promise<StatusPage> {
  const { query } = request
  const name = pageNameOf(request) as DataPage | undefined
  if (request.trust !== 'loopback' && request.trust !== 'token' && !isRole(request.trust)) {
    throw new ApiError(
      'Unauthenticated',
      'open the dashboard on a PD host over loopback, or use the token in security.status-token-file',
    )
  }
  if (name === 'POST /dashboard/api/playground' && playground !== undefined) {
    await playground
      .act({ action: parameter(query, 'action').choice(actions), id: parameter(query, 'id').id() })
      .catch((error: unknown) => {
        throw new ApiError('Conflict', (error as Error).message)
      })
  } else if (request.method !== 'GET') {
    throw new ApiError(
      'MethodNotAllowed',
      `the dashboard accepts only GET; only a playground accepts POST ${apiPrefix}playground`,
    )
  }
  if (name === 'GET /dashboard/api/playground' || name === 'POST /dashboard/api/playground')
    return { kind: 'json', body: (await playground?.state()) ?? null }
  if (name === 'GET /dashboard/api/member-sample') return { kind: 'json', body: dashboard.sample() }
  // The rows that are left must be views of the dashboard. It responds to any other path with 404.
  name satisfies ViewPage | undefined
  const body = await dashboard.respond(request.path.substring(apiPrefix.length), query)
  return body === undefined ? forwardToLeader : { kind: 'bytes', body, contentType: 'application/json; charset=utf-8' }
}
