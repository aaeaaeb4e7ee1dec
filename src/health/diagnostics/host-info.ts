/** The rows of TiDB's CLUSTER_HARDWARE, CLUSTER_LOAD and CLUSTER_SYSTEMINFO, under the names that TiKV uses. */
import { readdir, readFile, realpath, statfs } from 'node:fs/promises'
import { arch, cpus, freemem, loadavg, networkInterfaces, totalmem } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ServerInfoItem } from '../../kvproto/generated/diagnosticspb.js'
import { usableCores } from '../../runtime/process/cpu-limit.js'
import { usableMemoryBytes } from '../../runtime/process/memory-limit.js'

type Pairs = readonly (readonly [string, string | number])[]
/** Counters by device. */
type Counters = ReadonlyMap<string, readonly number[]>

const sampleMs = 1_000
/** The most kernel parameters that are listed. A host with many containers has some hundred for each of their network devices. */
const parametersMax = 10_000
/**
 * The number of kernel parameters read concurrently. One at a time, a busy store would miss TiDB's limit of 10 s. Many more would delay
 * the other users of the thread pool.
 */
const parametersAtOnce = 32

const item = (tp: string, name: string, pairs: Pairs): ServerInfoItem => ({
  tp,
  name,
  pairs: pairs.map(([key, value]) => ({ key, value: String(value) })),
})
/** A file's text; empty if the file is missing or may not be read. */
const textOf = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '')
const share = (part: number, whole: number): string => (whole === 0 ? 0 : part / whole).toFixed(2)
const usage = (total: number, free: number): Pairs => [
  ['total', total],
  ['used', total - free],
  ['free', free],
  ['used-percent', share(total - free, total)],
  ['free-percent', share(free, total)],
]

/** @param folder  the node's data folder. Other volumes are left out, because a hung network mount would block a thread for good. */
export async function hardwareInfo(folder: string | undefined): Promise<ServerInfoItem[]> {
  const processors = cpus()
  const cpuInfo = await textOf('/proc/cpuinfo')
  const cores = new Set(
    cpuInfo
      .split('\n\n')
      .map(text => text.match(/^(physical|core) id.*/gm)?.join())
      .filter(Boolean),
  )
  return [
    item('cpu', 'cpu', [
      ['cpu-logical-cores', usableCores()],
      ['cpu-physical-cores', cores.size || processors.length],
      ['cpu-frequency', `${processors[0]?.speed ?? 0}MHz`],
      ['cpu-vendor-id', /^vendor_id\s*: (.*)/m.exec(cpuInfo)?.[1] ?? ''],
      ['cpu-arch', arch() === 'x64' ? 'amd64' : arch()],
    ]),
    item('memory', 'memory', [['capacity', usableMemoryBytes()]]),
    ...(folder === undefined ? [] : [await diskOf(folder)]),
    ...Object.entries(networkInterfaces()).map(([name, addresses = []]) =>
      item('net', name, [
        ['mac', addresses[0]?.mac ?? ''],
        ['is-loopback', String(addresses[0]?.internal === true)],
        ...addresses.map(({ cidr, address }) => ['ip', cidr ?? address] as const),
      ]),
    ),
  ]
}

async function diskOf(folder: string): Promise<ServerInfoItem> {
  const [{ blocks, bavail, bsize }, real] = [await statfs(folder), await realpath(folder)]
  const [device = 'disk', path = real, type = ''] =
    (await textOf('/proc/self/mounts'))
      .split('\n')
      .map(line => line.split(' '))
      .filter(([, point]) => point !== undefined && join(real, '/').startsWith(join(point, '/')))
      .sort((left, right) => left[1]!.length - right[1]!.length)
      .at(-1) ?? []
  return item('disk', device, [['fstype', type], ['path', path], ...usage(blocks * bsize, bavail * bsize)])
}

/** @param nameAt  the column of the device's name, after which its counters follow */
async function countersIn(path: string, nameAt: number): Promise<Counters> {
  const rows = (await textOf(path)).split('\n').map(line =>
    line
      .trim()
      .split(/[\s:]+/)
      .slice(nameAt),
  )
  return new Map(
    rows.flatMap(([name = '', ...counts]) =>
      /^\d+$/.test(counts[0] ?? '') ? [[name, counts.map(Number)] as const] : [],
    ),
  )
}

const sample = (): Promise<Counters[]> =>
  Promise.all([countersIn('/proc/stat', 0), countersIn('/proc/net/dev', 0), countersIn('/proc/diskstats', 2)])

const cpuStates = ['user', 'nice', 'system', 'idle', 'iowait', 'irq', 'softirq', 'steal']
/** The column of each rate. */
const netRates = {
  'rx-bytes/s': 0,
  'rx-packets/s': 1,
  'rx-errors/s': 2,
  'tx-bytes/s': 8,
  'tx-packets/s': 9,
  'tx-errors/s': 10,
}
const ioRates = {
  'read_io/s': 0,
  'read_merges/s': 1,
  'read_ticks/s': 3,
  'write_io/s': 4,
  'write_merges/s': 5,
  'write_ticks/s': 7,
  'io_ticks/s': 9,
}

/** The host's load, including CPU, network and disk rates. It takes a second, over which it measures them. */
export async function loadInfo(): Promise<ServerInfoItem[]> {
  const before = await sample()
  const startMs = performance.now()
  await sleep(sampleMs)
  const after = await sample()
  const seconds = (performance.now() - startMs) / 1_000
  const [cpu, net, io] = after.map(
    (counters, kind) =>
      new Map(
        [...counters].map(([name, counts]) => [
          name,
          counts.map((count, at) => count - (before[kind]!.get(name)?.[at] ?? count)),
        ]),
      ),
  )
  const rates = (tp: string, growth: Counters, columns: Readonly<Record<string, number>>): ServerInfoItem[] =>
    [...growth].map(([name, counts]) =>
      item(
        tp,
        name,
        Object.entries(columns).map(([key, at]) => [key, share(counts[at] ?? 0, seconds)]),
      ),
    )
  const ticks = cpu!.get('cpu')?.slice(0, cpuStates.length) ?? []
  const sizes = await countersIn('/proc/meminfo', 0)
  const swap = ['SwapTotal', 'SwapFree'].map(name => 1_024 * (sizes.get(name)?.[0] ?? 0))
  return [
    item(
      'cpu',
      'cpu',
      loadavg().map((load, at) => [`load${[1, 5, 15][at]}`, load.toFixed(2)]),
    ),
    item(
      'cpu',
      'usage',
      ticks.map((count, at) => [
        cpuStates[at]!,
        share(
          count,
          ticks.reduce((sum, one) => sum + one),
        ),
      ]),
    ),
    item('memory', 'virtual', usage(totalmem(), freemem())),
    item('memory', 'swap', usage(swap[0]!, swap[1]!)),
    ...rates('net', net!, netRates),
    ...rates('io', io!, ioRates),
  ]
}

/** The kernel's parameters. */
export async function systemInfo(): Promise<ServerInfoItem[]> {
  const paths: string[] = []
  const visit = async (folder: string): Promise<void> => {
    for (const entry of await readdir(join('/proc/sys', folder), { withFileTypes: true }).catch(() => [])) {
      // Reading stat_refresh has an effect, and binfmt_misc can be an automount.
      if (paths.length >= parametersMax || /^(stat_refresh|binfmt_misc)$|secret|_key$/.test(entry.name)) continue
      if (entry.isDirectory()) await visit(join(folder, entry.name))
      else if (entry.isFile()) paths.push(join(folder, entry.name))
    }
  }
  for (const top of ['fs', 'kernel', 'vm', 'net']) await visit(top)
  const pairs: (readonly [string, string])[] = []
  for (let at = 0; at < paths.length; at += parametersAtOnce) {
    pairs.push(
      ...(await Promise.all(
        paths
          .slice(at, at + parametersAtOnce)
          .map(async path => [path.replaceAll('/', '.'), (await textOf(join('/proc/sys', path))).trim()] as const),
      )),
    )
  }
  return [
    item(
      'system',
      'sysctl',
      pairs.filter(([, value]) => value !== ''),
    ),
  ]
}
