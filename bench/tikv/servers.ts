/** Starts PD and three stores of one system, with the settings that make the systems comparable. */
import { existsSync, realpathSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pinnedNode } from '#scripts/install/pinned-node.mjs'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { KarstCluster, newCertificate, unsplit } from '../systems/karst-cluster.js'
import { callPd } from '../systems/pd-http.js'
import { TikvCluster, tikvSettings, usualCacheMib } from '../systems/tikv-cluster.js'
import { profilingEnvironment } from './loop-profile.js'
import type { Cluster } from './sides.js'

/** `before` is the checkout in `--vs`. */
export type SystemName = 'karst' | 'tikv' | 'before'

export interface ServersPlan {
  readonly hasTls: boolean
  readonly isSpread: boolean
  /** For all caches of a store. undefined: karst's defaults. */
  readonly cacheMib: number | undefined
  /** For the stores. */
  readonly environment?: Readonly<Record<string, string>> | undefined
}

export interface Servers {
  readonly name: SystemName
  readonly cluster: Cluster
  /** The same cluster, unless it is TiKV. */
  readonly karst?: KarstCluster
  readonly tls: CertificateFiles | undefined
  readonly storeFolders: readonly string[]
  /** `key=value` for each default that was changed. */
  readonly settings: readonly string[]
}

export const settingsText = (settings: readonly string[]): string => settings.map(one => `\`${one}\``).join(', ')

/** The block cache includes the caches of rows and of newest versions. The column cache gets a sixteenth, as with the defaults. */
export function cacheSettings(cacheMib: number): string[] {
  const columnMib = Math.ceil(cacheMib / 16)
  return [
    `storage.block-cache.capacity=${cacheMib - columnMib}MiB`,
    `coprocessor.column-cache-capacity=${columnMib}MiB`,
  ]
}

/** A checkout loads its pinned RocksDB only in its own pinned Node. On ours it would silently use the system's. */
function runtimeOf(checkout: string): string | undefined {
  if (process.execPath !== pinnedNode()) return undefined
  const link = join(checkout, 'build/pinned/node')
  if (existsSync(link)) return realpathSync(link)
  throw new BenchError(`${checkout} lacks the pinned runtime; run node scripts/bootstrap.mjs --pinned there`)
}

/** After an hour, PD would merge the small regions. During the splits, it would undo the placement of their leaders. */
const keepRegions = { 'schedule.merge-schedule-limit': 0, 'schedule.leader-schedule-limit': 0 }
/** At its default of 10 ms, TiKV's PD checks thousands of regions a second, also during karst's runs. This is karst's default. */
const slowPatrol = { 'schedule.patrol-region-interval': '1s' }

async function configurePd({ pd }: Cluster, config: Readonly<Record<string, string | number>>): Promise<string[]> {
  await callPd(pd[0]!, 'config', config)
  return Object.entries(config).map(([key, value]) => `${key}=${value}`)
}

async function startTikv(
  bench: Bench,
  { hasTls, isSpread, cacheMib = usualCacheMib, environment }: ServersPlan,
): Promise<Servers> {
  const folder = newFolder(bench, 'tikv')
  const tls = hasTls ? await newCertificate(folder) : undefined
  const cluster = await TikvCluster.start(resolve(bench.options.tikvDir!), folder, bench.signal, {
    tls,
    cacheMib,
    storeEnvironment: environment,
  })
  bench.teardown(() => cluster.stop())
  const pdSettings = isSpread ? await configurePd(cluster, { ...keepRegions, ...slowPatrol }) : []
  return {
    name: 'tikv',
    cluster,
    tls,
    storeFolders: cluster.storeFolders,
    settings: [...tikvSettings(cacheMib), ...pdSettings],
  }
}

export async function startServers(bench: Bench, name: SystemName, plan: ServersPlan): Promise<Servers> {
  if (name === 'tikv') return await startTikv(bench, plan)
  const { vs, profile, set = [] } = bench.options
  const settings = [
    unsplit,
    ...(plan.cacheMib === undefined ? [] : cacheSettings(plan.cacheMib)),
    // As in TiKV. The reserve is a file, which would count as disk.
    'storage.reserve-space=0',
  ]
  const cluster = await KarstCluster.start(bench, {
    name,
    hasTls: plan.hasTls,
    settings,
    ...(name === 'before' && { checkout: vs, runtime: runtimeOf(vs!) }),
    environment: folder => ({ ...plan.environment, ...(profile && profilingEnvironment(folder)) }),
  })
  return {
    name,
    cluster,
    karst: cluster,
    tls: cluster.own!.tls,
    storeFolders: cluster.processes.stores.map(({ dataDir }) => dataDir),
    settings: [...settings, ...set, ...(plan.isSpread ? await configurePd(cluster, keepRegions) : [])],
  }
}
