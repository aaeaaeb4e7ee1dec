/** `karst node`: runs the stores of one host. */
import type { Command } from 'commander'
import type { LiveConfig } from '../../config/live.js'
import { nodeSchema } from '../../config/node-schema.js'
import type { Supervisor } from '../../supervisor/supervisor.js'
import { lossOption, type LossOptions } from './loss-option.js'
import { addNodeOptions, liveConfig, readNodeOptions, type NodeOptions } from './node-options.js'
import { reportFailure } from '../failures.js'
import { printJson, printLine, printTable } from '../output.js'

const help = `
Examples:
  karst node --pd 127.0.0.1:2379 --data-dir ./data/node  the first start chooses the number of stores, and records it
  karst node --addr 10.0.0.7:20160 --labels zone=a --pd 10.0.0.1:2379,10.0.0.2:2379 --config tls.toml \\
    --data-dir /mnt/a/karst --data-dir /mnt/b/karst
  karst node --data-dir ./data/node --stores 6           add stores, or drain and delete some
  karst node --data-dir ./data/store-1                   adopt the folder of karst store, with its address and labels
  karst node --config tikv.toml --config-check           report all configuration errors with line numbers

Caches, worker threads, rate limits and --capacity are totals for the node, which it divides between its stores.

SIGTERM or Ctrl-C transfers the stores' leaders to other hosts and then exits. A second signal exits immediately.
SIGHUP reopens the log file and reloads --config, including node.stores. Changed keys that need a restart are logged.
SIGURG only reopens the log file.
Exit codes: 0 clean stop, 1 failed to start or was removed, 2 invalid configuration, 70 bug (see the last log line).`

export function register(program: Command): void {
  addNodeOptions(
    program.command('node').description('run the stores of one host, as many as its cores and memory suit'),
    nodeSchema,
  )
    .addOption(lossOption())
    .addHelpText('after', help)
    .action(async (options: NodeOptions & LossOptions, command: Command) => {
      const values = await readNodeOptions(command, nodeSchema)
      // Exit explicitly, so that a handle leaked by the closed node cannot keep the process alive.
      if (values !== undefined) process.exit(await run(liveConfig(values, command, nodeSchema), options))
    })
}

async function run(config: LiveConfig, options: NodeOptions & LossOptions): Promise<number> {
  const [{ runNode }, { Supervisor }, { createLog }, { openClusterSecret }] = await Promise.all([
    import('../../server/process/run-node.js'),
    import('../../supervisor/supervisor.js'),
    import('../../runtime/process/logging.js'),
    import('../../security/cluster-secret.js'),
  ])
  const secret = openClusterSecret(config.values.text('security.cluster-secret-file'))
  const log = createLog(config.log)
  for (const text of config.values.warnings) log('node', 'warn', 'config.warning', { text })
  const own = { failpoints: options.failpoint ?? [], acceptsDataLoss: options.acceptDataLoss }
  let supervisor: Supervisor | undefined
  // A normal exit would wait for the thread that waits for the disk.
  const endIfHung = (): void => {
    if (supervisor?.hasHungDisk === true) process.kill(process.pid, 'SIGKILL')
  }
  process.on('exit', endIfHung)
  return await runNode({
    log,
    config,
    stopWithStdin: options.stopWithStdin === true,
    create: onFatal => (supervisor = new Supervisor({ config, log, secret, ...own, onFatal })),
    onLogReopened: node => {
      node.reopenLogs()
    },
    onReloaded: node => {
      node.reloaded()
    },
    onReady: options.json ? printReadyLine : printStores,
  }).catch((error: unknown) => {
    if (supervisor?.hasHungDisk !== true) throw error
    return reportFailure(error, options.json === true)
  })
}

function printReadyLine({ nodeId, host, statusAddress, stores }: Supervisor): void {
  printJson({ ready: true, role: 'node', pid: process.pid, nodeId, host, statusAddress, stores })
}

function printStores({ nodeId, host, statusAddress, stores }: Supervisor): void {
  printLine(`node ${host} (id ${nodeId})${statusAddress && `, status address ${statusAddress}`}`)
  printTable(
    ['store', 'state', 'address', 'gRPC', 'status', 'pid', 'folder'],
    stores.map(store => [
      store.storeId || '',
      store.state,
      store.address,
      [store.standardGrpcAddress, store.grpcAddress].filter(Boolean).join(','),
      store.statusAddress,
      store.pid ?? '',
      store.dataDir,
    ]),
  )
}
