import { Option, type Command } from 'commander'
import type { LiveConfig } from '../../config/live.js'
import { storeSchema, storeSettings } from '../../config/store-schema.js'
import { tlsSettings } from '../../config/security-fields.js'
import { memoryOptionsOf, tuningOf } from '../../config/tuning-fields.js'
import { exitCodes } from '../../runtime/process/command-error.js'
import { missingNodeFlags } from '../../server/process/nodejs-flags.js'
import type { NodeLink } from '../../supervisor/node-link.js'
import { lossOption, type LossOptions } from './loss-option.js'
import { addNodeOptions, liveConfig, readNodeOptions, type NodeOptions } from './node-options.js'
import { printJson } from '../output.js'
import { faultsOfParent } from '../playground/playground-link.js'

const help = `
Examples:
  karst store --pd 127.0.0.1:2379 --data-dir ./data/store-1
  karst store --addr 0.0.0.0:20160 --advertise-addr 10.0.0.7:20160 --labels zone=a,host=h7 --pd 10.0.0.1:2379 --allow-plaintext
  karst store --config store.toml --config-check         report all configuration errors with line numbers
  karst store --set raftstore.raft-log-gc-count-limit=50000
  karst store --config-info json                         list every key with its description and default

Example configuration file:
  [server]
  addr = "127.0.0.1:20160"
  labels = { zone = "a", host = "h7" }
  [pd]
  endpoints = ["127.0.0.1:2379"]
  [storage]
  data-dir = "./data/store-1"

SIGTERM or Ctrl-C transfers the store's leaders and then exits. A second signal exits immediately.
SIGHUP reopens the log file and reloads --config. Changed keys that need a restart are logged. See also: karst ctl config.
SIGURG only reopens the log file.
Exit codes: 0 clean stop, 1 failed to start, 2 invalid configuration, 70 disk failure or bug (see the last log line).`

export function register(program: Command): void {
  addNodeOptions(
    program.command('store').description('run a single store; karst node runs all those of a host'),
    storeSchema,
  )
    .addOption(lossOption())
    .addOption(new Option('--in-node <folder>', 'take the settings from the parent process').hideHelp())
    .addHelpText('after', help)
    .action(async (options: NodeOptions & LossOptions & { readonly inNode?: string }, command: Command) => {
      if (options.inNode !== undefined) process.exit(await runInNode())
      const values = await readNodeOptions(command, storeSchema)
      if (values === undefined) return
      const { restartWithNodeFlags } = await import('../../server/process/restart.js')
      const { semiSpaceBytes } = memoryOptionsOf(values)
      const reason = restartWithNodeFlags(values, semiSpaceBytes, options.inPlayground === true)
      const warnings = reason === undefined ? [] : [semiSpaceWarning(reason, semiSpaceBytes)]
      // Exit explicitly, so that a handle leaked by the closed node cannot keep the process alive.
      process.exit(await run(liveConfig(values, command, storeSchema), options, warnings))
    })
}

const semiSpaceWarning = (reason: string, semiSpaceBytes: number): string =>
  `server.semi-space-size has no effect, because ${reason}. ` +
  `Start the store with NODE_OPTIONS=${missingNodeFlags(semiSpaceBytes).join(' ')}`

/** Runs the store as a child of `karst node`. A startup error is sent to the node, which reports it. */
async function runInNode(): Promise<number> {
  const link = await (await import('../../supervisor/node-link.js')).NodeLink.open()
  try {
    link.checkFolder()
    return await run(link.config, { failpoint: link.start.failpoints }, [], link)
  } catch (error) {
    link.failed(error)
    return exitCodes.failed
  }
}

async function run(
  config: LiveConfig,
  options: NodeOptions & LossOptions,
  warnings: readonly string[],
  link?: NodeLink,
): Promise<number> {
  const { values } = config
  const [{ runNode }, { StoreNode }, { createLog }, { openStoreOnDisk }, { openClusterSecret }] = await Promise.all([
    import('../../server/process/run-node.js'),
    import('../../server/store/store-node.js'),
    import('../../runtime/process/logging.js'),
    import('../../datadir/storage.js'),
    // Preload the engines in parallel, because the store needs them immediately.
    import('../../security/cluster-secret.js'),
    import('../../engine/native-raft-log.js'),
    import('../../engine/rocks-engine.js'),
  ])
  const settings = storeSettings(values)
  const tls = tlsSettings(values)
  const secret = openClusterSecret(settings.clusterSecretFile)
  await (await import('../../runtime/files/space-wait.js')).waitForSpace('store', settings.dataDir)
  const log = createLog(config.log, link === undefined)
  for (const text of [...values.warnings, ...warnings]) log('store', 'warn', 'config.warning', { text })
  // These load the addon, which the other commands do not need.
  const { tuneStoreProcess } = await import('../../server/process/store-tuning.js')
  const { limitStoreMemory } = await import('../../server/process/store-memory.js')
  const tuned = tuneStoreProcess(tuningOf(values))
  limitStoreMemory(memoryOptionsOf(values))
  return await runNode({
    log,
    config,
    stopWithStdin: options.stopWithStdin === true,
    onControls: controls => {
      link?.attach(controls)
    },
    ...(link && { onFailed: (error: unknown) => link.failed(error) }),
    create: onFatal =>
      new StoreNode({
        name: 'store',
        settings,
        log,
        secret,
        tls: tls && { ...tls, needsAccessList: link?.start.needsAccessList },
        failpoints: options.failpoint ?? [],
        config,
        cores: link?.start.cores,
        snapshotRate: link?.snapshotRate,
        isCrashReported: link?.start.isCrashReported === true,
        acceptsDataLoss: link?.start.acceptsDataLoss ?? options.acceptDataLoss,
        onFatal,
        faults: options.inPlayground && faultsOfParent(),
        openStorage: (_env, onDiskError) =>
          openStoreOnDisk(
            settings.dataDir,
            { ...settings, reserveDiskBytes: settings.raft.reserveDiskBytes },
            onDiskError,
          ),
      }),
    onReady: node => {
      tuned.onReady()
      link?.serving(node)
      if (options.json) {
        printJson({
          ready: true,
          role: 'store',
          pid: process.pid,
          storeId: node.storeId,
          clusterId: node.clusterId,
          address: node.address,
          statusAddress: node.statusAddress,
          grpcAddress: node.grpcAddress,
          standardGrpcAddress: node.standardGrpcAddress,
          dataDir: settings.dataDir,
        })
      }
    },
  })
}
