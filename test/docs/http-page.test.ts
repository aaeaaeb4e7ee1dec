import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { runtimeFields } from '../../src/server/config/runtime-keys.js'
import { absent, routes } from '../../src/server/http/pd-api/routes.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { oneLine } from '../server/http/pd-api/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const path = new URL('../../../docs/http-api.md', import.meta.url)
const [written = ''] = readFileSync(path, 'utf8').split(/(?<=--rewrite -->)/)

const table = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [head, head.map(() => '---'), ...rows].map(cells => `| ${cells.join(' | ')} |`).join('\n')

const page = `${[
  written,
  table(
    ['key', 'meaning'],
    runtimeFields.map(({ key, doc }) => [`\`${key}\``, doc]),
  ),
  ...Object.entries(routes).flatMap(([title, ofTitle]) => [
    `## ${title}`,
    table(
      ['request', 'role', 'JSON format', 'description'],
      ofTitle.map(one => [`\`${one.method} ${one.path}\``, one.role, one.follows, one.doc]),
    ),
  ]),
  '## Unsupported paths',
  'Any path not listed above returns 404. For paths with these prefixes, the error gives a reason:',
  table(
    ['path', 'reason'],
    Object.entries(absent).map(([start, reason]) => [`\`${start}\``, reason]),
  ),
].join('\n\n')}\n`
if (process.argv.includes('--rewrite')) writeFileSync(path, page)

t.test('docs/http-api.md is what the table of routes says', async t => {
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
