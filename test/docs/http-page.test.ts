import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { absent } from '../../src/http/pd-api/handlers.js'
import { pageRoutes, pdRoutes, type PageRoute, type PdRoute } from '../../src/http/routes.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { oneLine } from '../http/pd-api/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { markdownTable as table } from './markdown.js'

useSteadyClock()

const path = new URL('../../../docs/reference/http-api.md', import.meta.url)
const [written = ''] = readFileSync(path, 'utf8').split(/(?<=--rewrite -->)/)

const access = {
  anybody: 'anybody',
  anyHost: 'anybody',
  token: 'loopback, token',
  tidb: 'loopback, TiDB',
  loopback: 'loopback',
}
const servers = { all: 'all', store: 'store', pd: 'PD', pdMember: 'any member', pdLeader: 'leader' }
const head = ['request', 'served by', 'TLS role', 'without TLS']
const cellsOf = (route: PageRoute | PdRoute): string[] => [
  `\`${route.name}\``,
  servers[route.server],
  route.role,
  access[route.access],
]

const page = `${[
  written,
  ...[...new Set(pdRoutes.map(({ topic }) => topic))].flatMap(topic => [
    `## ${topic}`,
    table(
      [...head, 'description'],
      pdRoutes
        .filter(one => one.topic === topic)
        .map(one => [...cellsOf(one), one.follows === 'karst' ? `${one.doc} Only in karst.` : one.doc]),
    ),
  ]),
  '## Unsupported paths',
  'Any path not listed above returns 404. For paths with these prefixes, the error gives a reason:',
  table(
    ['path', 'reason'],
    Object.entries(absent).map(([start, reason]) => [`\`${start}\``, reason]),
  ),
  '## Status pages',
  "These paths are outside PD's API, on the status address of a store, a node or a PD member.",
  table(
    [...head, 'description'],
    pageRoutes.map(one => [...cellsOf(one), one.doc]),
  ),
].join('\n\n')}\n`
if (process.argv.includes('--rewrite')) writeFileSync(path, page)

t.test('docs/reference/http-api.md is what the table of routes says', async t => {
  t.ok(readFileSync(path, 'utf8') === page, 'npm test -- docs/http-page --rewrite brings it up to date')
})

t.test('its examples print what it says, on the status address and the gRPC port in turn', async t => {
  const cluster = await startCluster({ stores: 1, pdConfig: { 'grpc-addr': '127.0.0.1:0' } })
  t.teardown(() => cluster.close())
  const addresses = [cluster.pdStatusAddresses[0], cluster.pdGrpcAddresses[0]]
  const examples = [...written.matchAll(/^\$ (.+)\n(.+)$/gm)]
  t.equal(examples.length, written.split('curl ').length - 1)
  for (const [at, [, command = '', output = '']] of examples.entries()) {
    const env = {
      PATH: process.env.PATH,
      API: `http://${addresses[at % 2]}/pd/api/v1`,
      STORE: String(cluster.stores[0]!.storeId),
    }
    const expected = new RegExp(`^${output.replace(/[[\]{}().?*+$^|\\]/g, '\\$&').replaceAll('…', '.*')}$`)
    let stdout = ''
    await waitFor(
      command,
      patienceMs,
      async () => {
        stdout = oneLine((await promisify(execFile)('sh', ['-c', command], { env })).stdout)
        return expected.test(stdout) || undefined
      },
      250,
    ).finally(() => t.match(stdout, expected, command))
  }
  t.match(await (await fetch(`http://${addresses[0]}/config`)).json(), {
    'replication.max-replicas': 1,
    'schedule.max-store-down-time': '1h',
  })
})
