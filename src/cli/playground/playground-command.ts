import { Option, type Command } from 'commander'
import { faults } from '../../dashboard/api.js'
import { createFilesPrivately } from '../../runtime/files/private-files.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import { commandTls } from '../../security/command-tls.js'
import { StoreFaults } from '../../server/process/store-faults.js'
import { twoCitiesNetwork } from '../../verify/zones/three-zones.js'
import { integerOption } from '../arguments.js'
import { startPlaygroundApi } from './playground-api.js'
import { PlaygroundControl, type ControlledZones, type FaultyStore } from './playground-control.js'
import { expose, exposedHosts } from './playground-expose.js'
import { geoDataDir, geoOptions, placeInZones } from './playground-geo.js'
import {
  announce,
  commandLine,
  defaultPdPort,
  reportExit,
  type NodeRow,
  type PlaygroundOptions,
  type Running,
} from './playground-output.js'
import { Child, extraStoreArgs, isOfPd, spawnPlayground, type PlaygroundPlan } from './playground-processes.js'
import { openPlaygroundTls, type PlaygroundTls } from './playground-tls.js'
import { defaultTidbPort, PlaygroundTidb, type TidbRow } from './playground-tidb.js'

const help = `
Examples:
  karst playground                          PD and 3 stores; the data in ./karst-data survives restarts
  karst playground --demo                   add load, a hot spot and a series of faults to watch on the dashboard
  karst playground --geo                    three zones, one of them 70 ms away; the data is in ${geoDataDir}
  karst playground --tidb                   add a TiDB server for SQL; the first run builds it with Go
  karst playground --tls                    mutual TLS, with a test CA and a certificate for each role
  karst playground --expose --tls           in a container: let the host use the ports that it has published
  karst playground --stores 5 --pd 3
  karst playground --in-memory              one process, nothing on disk
  karst playground --pd-port 0 --json       use free ports, print endpoints and pids as one JSON line, and keep running

Each node is a separate process, except with --in-memory. If you kill a store, the others keep serving, and the playground prints the
command that restarts it. It also prints a command that adds a store. The dashboard has buttons that inject and heal faults.
Ctrl-C stops the nodes that the playground started and keeps the data.
Exit codes: 0 clean stop, 1 a node failed to start, 2 usage error.`

const settleMsMax = 30_000
const stopMsMax = 30_000
/** Short cooldowns let PD use a store again during the scene after its fault. Merging is off, to keep the small regions. */
const demoSettings = [
  'schedule.move-cooldown=15s',
  'schedule.slow-store-recovery=10s',
  'schedule.enable-region-merge=false',
]
const anyPort = '127.0.0.1:0'
/** Signals this close together count as one, because npm forwards the terminal's Ctrl-C a second time. */
const sameSignalMs = 500

export function register(program: Command): void {
  program
    .command('playground')
    .description('run a local cluster')
    .addHelpText('after', help)
    .option('--stores <count>', 'number of stores', integerOption(1, 32), 3)
    .option('--pd <count>', 'number of PD members, usually 1, 3 or 5', integerOption(1, 7), 1)
    .option('--data-dir <folder>', "parent directory of the nodes' data directories", './karst-data')
    .option(
      '--pd-port <port>',
      'client port of the first PD member (a free one if it is taken); 0 picks free ports for all nodes',
      integerOption(0, 65_000),
      defaultPdPort,
    )
    .option('--in-memory', 'run all nodes in this process and write nothing to disk')
    .option('--demo', 'generate load on keys under demo/, with a hot spot and a series of faults')
    .option('--geo', 'run a PD member and a store in each of three zones, with the delays of two distant cities')
    .addOption(
      new Option(
        '--set <key=value>',
        'set a key on every store, or on PD (schedule.*, replication.*, gc.life-time); may be ' + 'repeated',
      ).argParser((text: string, before: readonly string[] = []) => [...before, text]),
    )
    .option('--tls', 'require mutual TLS; creates a test CA and certificates')
    .addOption(
      new Option(
        '--expose [address]',
        "also accept clients on this address, or on all of this machine's, and trust them as if they were local",
      ).conflicts('geo'),
    )
    .option(
      '--allow-plaintext',
      'allow --expose without --tls, or with --tidb: anyone who reaches the address is an admin',
    )
    .option(
      '--tidb [path]',
      'start tidb-server on loopback: the given program, or the pinned version, which is built once with Go',
    )
    .option(
      '--tidb-port <port>',
      'SQL port of TiDB (a free one if it is taken)',
      integerOption(0, 65_535),
      defaultTidbPort,
    )
    .option('--json', 'print endpoints and pids as one JSON line when the cluster is ready')
    .action(async (typed: PlaygroundOptions, command: Command) => {
      const given = typed.geo ? geoOptions(typed, option => command.getOptionValueSource(option) !== 'default') : typed
      const options = given.demo ? { ...given, set: [...demoSettings, ...(given.set ?? [])] } : given
      const hosts = exposedHosts(options)
      const tidb = await PlaygroundTidb.prepare(options)
      createFilesPrivately()
      const tls = options.tls && (await openPlaygroundTls(options))
      process.exitCode = await (options.inMemory ? runInMemory : runProcesses)(options, tidb, tls, hosts)
    })
}

// --- processes ---------------------------------------------------------------------------------------------------

async function runProcesses(
  options: PlaygroundOptions,
  tidb: PlaygroundTidb,
  tls: PlaygroundTls | undefined,
  exposedOn: readonly string[],
): Promise<number> {
  const startedAtMs = performance.now()
  const { dataDir, pd, stores, pdPort, set = [] } = options
  const network = options.geo && twoCitiesNetwork()
  const hasZones = options.demo ?? options.geo ?? false
  const plan: PlaygroundPlan = { stores, pd, dataDir, pdPort, set, hasZones, network, security: tls?.nodeKeys ?? {} }
  if (!options.json) process.stderr.write(`starting PD and ${stores} ${stores === 1 ? 'store' : 'stores'} …\n`)
  const children = await spawnPlayground(plan).catch((error: unknown) => {
    network?.close()
    throw error
  })
  const all = (): readonly Child[] => [...children.pd, ...children.stores]
  const control = new PlaygroundControl(faults)
  const stopping = new AbortController()
  for (const member of children.pd) member.serve(control)
  const stopped = onStopSignal(
    () => {
      stopping.abort()
      // Nodes hand over their leaders as they stop, and must reach each other for that.
      network?.heal()
      void tidb.stop().then(() => {
        stopChildren(children)
      })
    },
    () => {
      for (const child of all()) child.kill()
    },
  )
  const watch = (child: Child): void => {
    void child.gone.then(end => {
      if (!stopping.signal.aborted && !child.isKilled) reportExit(child, end)
    })
  }
  let running: Running
  try {
    running = await Promise.race([
      rowsOf(children),
      stopped.then(() => {
        throw new CommandError('Stopped', 'stopped during startup')
      }),
    ])
    const pdAddresses = running.pd.map(one => one.address)
    const problem = await settle(pdAddresses, options, tls)
    const geo = network && {
      network,
      dashboards: running.pd.map(one => `${tls ? 'https' : 'http'}://${one.statusAddress}/`),
    }
    await takeControl(
      control,
      options,
      { pd: pdAddresses, stores: faulty(children.stores, watch), geo, tls },
      stopping.signal,
    )
    // Offer no command to add a store with --geo, because the store would be behind no relay. TiDB is in the zone of its only PD address.
    const addStore = network ? undefined : commandLine(extraStoreArgs(plan, pdAddresses))
    const tidbRow = await tidb.start(network ? pdAddresses.slice(0, 1) : pdAddresses, tls?.tidb)
    const standardGrpc = children.stores.map(({ line }) => line?.standardGrpcAddress ?? '')
    await expose(exposedOn, [...addressesOf(running, tidbRow), ...standardGrpc], stopping.signal)
    const api = await startPlaygroundApi(options, network ? pdAddresses.slice(0, 1) : pdAddresses, tls, stopping.signal)
    announce(options, running, { exposedOn, tidb: tidbRow, startedAtMs, problem, addStore, tls, api })
  } catch (error) {
    await tidb.stop()
    stopChildren(children)
    await allGone(all())
    network?.close()
    throw error
  }
  all().forEach(watch)
  await stopped
  await allGone(all())
  network?.close()
  if (!options.json) process.stderr.write(`stopped; the data stays in ${dataDir}\n`)
  return exitCodes.ok
}

const addressesOf = ({ pd, stores }: Running, tidb: TidbRow | undefined): string[] => [
  ...[...pd, ...stores].flatMap(node => [node.address, node.statusAddress, node.grpcAddress]),
  ...(tidb === undefined ? [] : [tidb.address, tidb.statusAddress]),
]

/** Wraps the store processes for fault injection. @param stores  a restarted store replaces its dead entry in this array */
const faulty = (stores: Child[], onStarted: (child: Child) => void): FaultyStore[] =>
  stores.map(({ line, plan, logDir }, at) => ({
    storeId: line?.storeId ?? 0,
    isUp: () => stores[at]!.end === undefined,
    suffer: fault => {
      stores[at]!.suffer(fault)
    },
    kill: () => {
      stores[at]!.kill()
      return stores[at]!.gone
    },
    restart: async () => {
      const child = (stores[at] = new Child(plan, logDir))
      await child.ready
      onStarted(child)
    },
  }))

interface Target {
  readonly pd: readonly string[]
  readonly stores: readonly FaultyStore[]
  readonly geo?: ControlledZones | undefined
  readonly tls: PlaygroundTls | undefined
}

/** Enables the dashboard's fault buttons and starts the demo, if requested. Both end when `signal` aborts. */
async function takeControl(
  control: PlaygroundControl,
  { demo }: PlaygroundOptions,
  { pd, stores, geo, tls }: Target,
  signal: AbortSignal,
): Promise<void> {
  const [{ openConnection }, { noLog }, { runDemo }] = await Promise.all([
    import('../../client/connect/connection.js'),
    import('../../runtime/process/logging.js'),
    import('./demo.js'),
  ])
  if (signal.aborted) return
  const credentials = tls && commandTls(tls.admin)
  control.cluster = {
    stores,
    geo,
    connect: () => openConnection({ name: 'playground', log: noLog, pdAddresses: pd, tls: credentials }),
  }
  signal.addEventListener('abort', () => {
    control.cluster = undefined
  })
  if (demo) void runDemo(control, control.cluster.connect(), signal)
}

async function rowsOf(children: {
  readonly pd: readonly Child[]
  readonly stores: readonly Child[]
}): Promise<Running> {
  const row = async (child: Child): Promise<NodeRow> => {
    const { pid, address, addresses, statusAddress, grpcAddress, storeId, dataDir } = await child.ready
    return {
      name: child.plan.name,
      address: address ?? addresses?.[0] ?? '',
      statusAddress,
      grpcAddress,
      pid,
      dataDir,
      ...(storeId !== undefined && { storeId }),
      ...(child.plan.site && { zone: child.plan.site.zone }),
    }
  }
  const [pd, stores] = await Promise.all([Promise.all(children.pd.map(row)), Promise.all(children.stores.map(row))])
  return { pd, stores }
}

/** Waits until the cluster has settled. @returns the problem, if it did not settle in time */
async function settle(
  pdAddresses: readonly string[],
  { stores, geo }: PlaygroundOptions,
  tls: PlaygroundTls | undefined,
): Promise<string | undefined> {
  const [{ openConnection }, { untilSettled }, { noLog }] = await Promise.all([
    import('../../client/connect/connection.js'),
    import('../../server/settled.js'),
    import('../../runtime/process/logging.js'),
  ])
  const connection = openConnection({
    name: 'playground',
    log: noLog,
    pdAddresses,
    timeoutMs: settleMsMax,
    tls: tls && commandTls(tls.admin),
  })
  try {
    await untilSettled(connection.pd, Math.min(stores, 3), settleMsMax)
    if (geo) await placeInZones(connection.pd, settleMsMax)
    return undefined
  } catch (error) {
    return (error as Error).message
  } finally {
    connection.close()
  }
}

/** Stops the stores first, so that they can still reach PD while they shut down. */
function stopChildren(children: { readonly pd: readonly Child[]; readonly stores: readonly Child[] }): void {
  for (const store of children.stores) store.stop()
  const limit = setTimeout(() => {
    for (const child of [...children.stores, ...children.pd]) child.kill()
  }, stopMsMax)
  void Promise.all(children.stores.map(store => store.gone)).then(async () => {
    for (const member of children.pd) member.stop()
    await Promise.all(children.pd.map(member => member.gone))
    clearTimeout(limit)
  })
}

const allGone = async (children: readonly Child[]): Promise<void> => {
  await Promise.all(children.map(child => child.gone))
}

/** The first signal calls `stop` and resolves the promise. A second signal calls `kill` and exits. */
function onStopSignal(stop: () => void, kill: () => void): Promise<void> {
  return new Promise(resolve => {
    let stoppedAtMs: number | undefined
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => {
        if (stoppedAtMs === undefined) {
          stoppedAtMs = performance.now()
          process.stderr.write('\nstopping …\n')
          stop()
          resolve()
        } else if (performance.now() - stoppedAtMs > sameSignalMs) {
          kill()
          process.exit(130)
        }
      })
    }
  })
}

// --- in memory ---------------------------------------------------------------------------------------------------

async function runInMemory(
  options: PlaygroundOptions,
  tidb: PlaygroundTidb,
  tls: PlaygroundTls | undefined,
  exposedOn: readonly string[],
): Promise<number> {
  const startedAtMs = performance.now()
  const { loadAndStartCluster } = await import('../../server/cluster-loader.js')
  const { pdPort, stores, pd, set = [] } = options
  const preferred = (count: number, first: number, step: number): number[] =>
    Array.from({ length: count }, (_, at) => first + at * step)
  const entry = (text: string): readonly [string, string] => {
    const at = text.indexOf('=')
    return [text.substring(0, at < 0 ? text.length : at), at < 0 ? '' : text.substring(at + 1)]
  }
  const control = new PlaygroundControl(faults.filter(fault => fault !== 'pause'))
  const stopping = new AbortController()
  const inner = Array.from({ length: stores }, () => new StoreFaults())
  const cluster = await loadAndStartCluster({
    playground: { control, faults: inner },
    stores,
    pd,
    timeoutMs: settleMsMax,
    ...(tls && { tls: tls.node }),
    pdConfig: { 'grpc-addr': anyPort, ...tls?.nodeKeys, ...Object.fromEntries(set.filter(isOfPd).map(entry)) },
    storeConfig: {
      'server.grpc-addr': anyPort,
      ...tls?.nodeKeys,
      ...Object.fromEntries(set.filter(one => !isOfPd(one)).map(entry)),
    },
    ...(pdPort !== 0 && {
      ports: {
        pd: preferred(pd, pdPort, 10),
        status: preferred(pd, pdPort + 1, 10),
        stores: preferred(stores, 20_160, 1),
      },
    }),
  })
  const inMemory = cluster.stores.map(
    (store, at): FaultyStore => ({
      storeId: store.storeId,
      isUp: () => store.isUp,
      kill: () => cluster.killStore(at),
      restart: () => cluster.startStore(at),
      suffer: fault => {
        if (fault !== 'pause') inner[at]!.set(fault)
      },
    }),
  )
  await takeControl(control, options, { pd: cluster.pdAddresses, stores: inMemory, tls }, stopping.signal)
  const { pid } = process
  const running: Running = {
    pd: cluster.pdAddresses.map((address, at) => ({
      name: `pd-${at + 1}`,
      address,
      statusAddress: cluster.pdStatusAddresses[at] ?? '',
      grpcAddress: cluster.pdGrpcAddresses[at] ?? '',
      pid,
    })),
    stores: cluster.stores.map(({ storeId, address, statusAddress, grpcAddress }, at) => ({
      name: `store-${at + 1}`,
      storeId,
      address,
      statusAddress,
      grpcAddress,
      pid,
    })),
  }
  try {
    const tidbRow = await tidb.start(cluster.pdAddresses, tls?.tidb)
    const standardGrpc = cluster.stores.map(store => store.standardGrpcAddress)
    await expose(exposedOn, [...addressesOf(running, tidbRow), ...standardGrpc], stopping.signal)
    const api = await startPlaygroundApi(options, cluster.pdAddresses, tls, stopping.signal)
    announce(options, running, { exposedOn, startedAtMs, problem: undefined, tidb: tidbRow, tls, api })
  } catch (error) {
    stopping.abort()
    await tidb.stop()
    await cluster.close()
    throw error
  }
  await onStopSignal(
    () => {
      stopping.abort()
    },
    () => {},
  )
  await tidb.stop()
  await cluster.close()
  return exitCodes.ok
}
