/** The pages of real nodes on real disks, and the files of ops/ against them. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Ajv } from 'ajv'
import t from 'tap'
import { createGenerator } from 'ts-json-schema-generator'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId } from '../../src/common/ids.js'
import { clientMetrics, startCluster } from '../../src/index.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { http } from '../security/kit.js'
import { nodeMetricsPage } from '../supervisor/kit.js'
import { opsFile, promtool, testRules } from './promtool.js'
import { metricsIn } from './scraper.js'

useSteadyClock()

const boardText = readFileSync(opsFile('grafana.json'), 'utf8')
const rules = readFileSync(opsFile('alerts.yml'), 'utf8')
const board = JSON.parse(boardText) as {
  readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[]
}
/** None has a value for each region, key or client. */
const boundedLabels = [
  'node',
  'store',
  'on_store',
  'member',
  'le',
  'quantile',
  'kind',
  'stage',
  'priority',
  'error',
  'cause',
  'of',
  'ms',
  'name',
  'outcome',
  'role',
  'state',
  'verdict',
  'reason',
  'certificate',
  'dir',
  'lane',
  'peer',
  'from',
  'to',
]

/**
 * With TLS, which adds series. Until the pages have all that ops/ names: some series begin with their first event, and a slow score needs
 * seconds of writes.
 */
async function pagesUnderLoad(dataDir: string): Promise<string[]> {
  // A certificate that expires soon gives every process a condition.
  const tls = await testCertificate(folder(t), 'node', { days: 13 })
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '500ms' }
  const cluster = await startCluster({ dataDir, tls, timeoutMs: 300_000, storeConfig })
  try {
    const client = cluster.client({ timeoutMs: 60_000 })
    const connection = cluster.connection()
    const addresses = [...cluster.stores.map(store => store.statusAddress), ...cluster.pdStatusAddresses]
    for (
      const untilMs = Date.now() + 120_000;
      ;
      await new Promise(resolve => {
        setTimeout(resolve, 200)
      })
    ) {
      // One of the two meets a conflict, and each store refuses a request.
      await Promise.allSettled(
        [1, 2].map(() =>
          client.transact(async txn => {
            txn.put('k', (await txn.get('k')) ?? 'v')
          }),
        ),
      )
      await Promise.all(
        cluster.stores.map(({ address }) => connection.channel(address).call('RawGet', refused, { timeoutMs: 60_000 })),
      )
      const pages = await Promise.all([
        clientMetrics(client),
        nodeMetricsPage(),
        ...addresses.map(async address => (await http(tls, address, '/metrics')).body),
      ])
      if (missingIn(pages).length === 0 || Date.now() > untilMs) return pages
    }
  } finally {
    await cluster.close()
  }
}

const refused = {
  context: { regionId: regionId(999), epoch: { confVer: 1, version: 1 }, peerId: peerId(0), timeoutMs: 0 },
  key: utf8('r\0\0\0k'),
}

function missingIn(pages: readonly string[]): string[] {
  const reported = new Set(pages.join('\n').match(/^karst_\w+/gm))
  return [...metricsIn(boardText + rules), 'karst_client_retry_seconds_bucket'].filter(name => !reported.has(name))
}

t.test('promtool accepts the pages of client, stores and PD, and ops/ names only what is on them', async t => {
  const pages = await pagesUnderLoad(folder(t))
  t.same(missingIn(pages), [])
  t.same(
    pages.map(page => promtool(['check', 'metrics'], page)).filter(findings => findings !== ''),
    [],
  )
  const all = pages.join('\n')
  t.same(all.match(/.*Not described yet.*/g), null)
  t.same(
    [...new Set(all.match(/\w+(?==")/g))].filter(label => !boundedLabels.includes(label)),
    [],
  )
  t.match(all, /^karst_store_disk_full\{node="[^"]+",store="\d+"\}/m)
  for (const kind of ['Tso', 'StoreHeartbeat', 'RegionHeartbeat', 'KvPrewrite'])
    t.match(all, `karst_request_seconds_count{kind="${kind}"`)
})

t.test('promtool accepts the configuration, the rules and the queries of the board', async t => {
  t.equal(promtool(['check', 'config', opsFile('prometheus.yml')]), '')
  const parse = (queries: readonly string[]): string =>
    testRules({
      tests: [
        {
          interval: '5s',
          promql_expr_test: queries.map(expr => ({ expr: expr.replaceAll('$__rate_interval', '1m') })),
        },
      ],
    })
  t.equal(parse(board.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr))), '')
  t.not(parse(['rate(karst_store_leaders)']), '')
})

t.test('the board passes the schema that Grafana publishes', async t => {
  const path = fileURLToPath(
    new URL('../../../node_modules/@grafana/schema/dist/types/raw/dashboard/x/types.gen.d.ts', import.meta.url),
  )
  // By default the generator also parses the DOM's types and every package of @types.
  const tsconfig = join(folder(t), 'tsconfig.json')
  writeFileSync(
    tsconfig,
    JSON.stringify({ files: [path], compilerOptions: { types: [], lib: ['es5'], strictNullChecks: false } }),
  )
  const schema = createGenerator({ path, tsconfig, skipTypeCheck: true }).createSchema('Dashboard')
  const validate = new Ajv({ allowUnionTypes: true }).compile(schema as object)
  t.ok(validate(board), JSON.stringify(validate.errors))
  t.notOk(validate(JSON.parse(boardText.replace('"unit"', '"units"'))), 'a misspelt field does not')
})
