/** `diagnosticspb` on stores and PD, and what else TiDB's cluster tables read. */
import { mkdirSync, utimesSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import {
  LogLevel,
  ServerInfoType,
  type DiagnosticsService,
  type LogMessage,
  type SearchLogRequest,
  type SearchLogResponse,
} from '../../src/kvproto/generated/diagnosticspb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { addDiagnostics } from '../../src/health/diagnostics/service.js'
import { usableCores } from '../../src/runtime/process/cpu-limit.js'
import { folder } from '../cli/kit.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { framed, listen, RawGrpc, testEnv } from '../gateway/raw-grpc.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

async function search(client: RawGrpc, request: Sent<SearchLogRequest>, headers = {}): Promise<LogMessage[] | string> {
  const body = framed(codecOf<SearchLogRequest>('diagnosticspb.SearchLogRequest').encode(request))
  const { code, details, messages } = await client.call('/diagnosticspb.Diagnostics/search_log', body, headers)
  return code !== Status.OK
    ? details
    : messages.flatMap(one => codecOf<SearchLogResponse>('diagnosticspb.SearchLogResponse').decode(one).messages)
}

t.test('a search reads the log file and its rotated copies, in both formats', async t => {
  const file = join(folder(t), 'node.log')
  const time = (second: number): string => new Date(1_000 * second).toISOString()
  writeFileSync(
    `${file}.1`,
    `${time(1)} INFO  store-1 peer.split region=1\nnot a log line\n${time(2)} WARN  store-1 disk.slow ms=900\n`,
  )
  utimesSync(`${file}.1`, 2, 2)
  writeFileSync(`${file}.2.gz`, `${time(1)} INFO  store-1 compressed\n`)
  writeFileSync(
    file,
    `{"level":"error","time":"${time(3)}","node":"store-1","region":7,"event":"peer.failed"}\n{"level":"in\n` +
      `${`${time(9)} DEBUG store-1 request.slow kind=RawGet\n`.repeat(3_000)}`,
  )
  const node = { folder: undefined, adminHosts: [], logFile: () => file, recentLog: { lines: () => [] } }
  const client = new RawGrpc(t, await listen(t, addDiagnostics(new GrpcServer(testEnv().env), node)))
  t.same(await search(client, { startTime: 2_000n, endTime: 3_000n }), [
    { time: 2_000n, level: LogLevel.Warn, message: 'store-1 disk.slow ms=900' },
    { time: 3_000n, level: LogLevel.Error, message: 'store-1 peer.failed region=7' },
  ])
  t.match(await search(client, { patterns: ['(?i)PEER', 'region=1$'] }), { length: 1, 0: { time: 1_000n } })
  t.equal((await search(client, { levels: [LogLevel.Info, LogLevel.Error] })).length, 2)
  t.equal((await search(client, { target: 1 })).length, 3_000)
  t.match(await search(client, { patterns: ['('] }), /pattern is invalid/)
  t.match(await search(client, { patterns: ['a'.repeat(5_000)] }), /4096 characters/)
  t.match(await search(client, {}, { 'x-forwarded-for': '10.0.0.7' }), /for admins.*security.admin-hosts/)
})

t.test('a CPU quota of the cgroup or of an ancestor limits the cores', async t => {
  const root = folder(t)
  for (const path of ['proc/self', 'sys/fs/cgroup/pod/node', 'sys/fs/cgroup/cpu,cpuacct'])
    mkdirSync(join(root, path), { recursive: true })
  const coresWith = (path: string, text: string): number => {
    writeFileSync(join(root, path), text)
    return usableCores(root)
  }
  t.equal(coresWith('proc/self/cgroup', '0::/pod/node\n2:cpu,cpuacct:/\n'), availableParallelism())
  t.equal(coresWith('sys/fs/cgroup/pod/node/cpu.max', 'max 100000\n'), availableParallelism())
  t.equal(coresWith('sys/fs/cgroup/pod/cpu.max', '50000 100000\n'), 0.5)
  t.equal(coresWith('sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us', '100000\n'), 0.5)
  t.equal(coresWith('sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us', '25000\n'), 0.25)
})

t.test('PD and a store describe their host, and keep their latest log lines without a file', async t => {
  const cluster = await startCluster({ stores: 1 })
  t.teardown(() => cluster.close())
  const store = cluster.stores[0]!
  await Promise.all(
    [
      [cluster.pdAddresses[0]!, 'pd'],
      [store.standardGrpcAddress, 'store'],
    ].map(async ([address, kind]) => {
      const client = new GrpcClient<DiagnosticsService>(address!, 'diagnosticspb.Diagnostics')
      t.teardown(() => {
        client.close()
      })
      const { items } = await client.call('server_info', {
        tp: kind === 'pd' ? ServerInfoType.All : ServerInfoType.HardwareInfo,
      })
      const values = new Map<string, string>(
        items.flatMap(({ tp, name, pairs }) => pairs.map(({ key, value }) => [`${tp} ${name} ${key}`, value] as const)),
      )
      t.equal(values.get('cpu cpu cpu-logical-cores'), String(usableCores()))
      t.equal(values.get('system sysctl kernel.ostype'), kind === 'pd' ? 'Linux' : undefined)
      for (const name of kind === 'pd' ? ['cpu cpu load1', 'memory virtual used', 'net lo rx-bytes/s'] : [])
        t.ok(Number(values.get(name)) >= 0, name)
      await t.rejects(client.call('server_info', { tp: 9 }), /tp is 9/)
      t.match(await search(new RawGrpc(t, address!), { patterns: [`${kind}\\.ready`] }), {
        length: 1,
        0: { level: LogLevel.Info },
      })
    }),
  )
  t.match(
    await search(new RawGrpc(t, store.standardGrpcAddress), {}, { 'tikv-forwarded-host': store.standardGrpcAddress }),
    /not forwarded/,
  )
  const api = (address: string, path: string): Promise<Response> => fetch(`http://${address}/pd/api/v1/${path}`)
  t.strictSame(
    await Promise.all(
      ['region/id/999', 'regions/store/999'].map(async path => (await api(cluster.pdAddresses[0]!, path)).json()),
    ),
    [{}, { count: 0, regions: [] }],
    'an unknown id is no error for TiDB',
  )
  t.equal((await api(cluster.pdStatusAddresses[0]!, 'region/id/999')).status, 404)
  t.match(await (await fetch(`http://${store.statusAddress}/metrics`)).text(), /^tikv_server_cpu_cores_quota [\d.]+$/m)
})
