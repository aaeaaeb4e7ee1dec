/** `karst pd`: runs one PD member. */
import type { Command } from 'commander'
import type { LiveConfig } from '../../config/live.js'
import type { ConfigValues } from '../../config/load.js'
import { pdSchema, pdSettings } from '../../config/pd-schema.js'
import { tlsSettings } from '../../config/security-fields.js'
import { lossOption, type LossOptions } from './loss-option.js'
import { addNodeOptions, liveConfig, readNodeOptions, type NodeOptions } from './node-options.js'
import { printJson } from '../output.js'
import { playgroundOfParent } from '../playground/playground-link.js'

const help = `
Examples:
  karst pd --data-dir ./data/pd                          a single member: clients on 127.0.0.1:2379, HTTP on 127.0.0.1:2380
  karst pd --name pd-1 --client-urls http://10.0.0.1:2379 --peer-urls http://10.0.0.1:2380 --allow-plaintext \\
    --initial-cluster pd-1=http://10.0.0.1:2380,pd-2=http://10.0.0.2:2380,pd-3=http://10.0.0.3:2380
  karst pd --name pd-4 --client-urls http://10.0.0.4:2379 --peer-urls http://10.0.0.4:2380 --allow-plaintext \\
    --join http://10.0.0.1:2379
  karst pd --config pd.toml --config-check               report all configuration errors with line numbers
  karst pd --set replication.max-replicas=5
  karst pd --config-info json                            list every key with its description and default

SIGTERM or Ctrl-C transfers leadership and then exits. A second signal exits immediately.
SIGHUP reopens the log file and reloads [log] from --config. Other changed keys are logged and need a restart.
SIGURG only reopens the log file.
Exit codes: 0 clean stop, 1 failed to start or was removed, 2 invalid configuration, 70 disk failure or bug (see the last log line).`

export function register(program: Command): void {
  addNodeOptions(
    program
      .command('pd')
      .description('run a Placement Driver (PD) member, which issues ids and timestamps and ' + 'schedules regions'),
    pdSchema,
  )
    .addOption(lossOption())
    .addHelpText('after', help)
    .action(async (options: NodeOptions & LossOptions, command: Command) => {
      const values = await readNodeOptions(command, pdSchema)
      if (values === undefined) return
      const { restartPdWithNodeFlags } = await import('../../server/process/restart.js')
      restartPdWithNodeFlags(values, options.inPlayground === true)
      // Exit explicitly, so that a handle leaked by the closed node cannot keep the process alive.
      process.exit(await run(values, liveConfig(values, command, pdSchema), options))
    })
}

async function run(values: ConfigValues, config: LiveConfig, options: NodeOptions & LossOptions): Promise<number> {
  const [{ runNode }, { PdProcess }, { createLog }, { openLogOnDisk }, { openClusterSecret }] = await Promise.all([
    import('../../server/process/run-node.js'),
    import('../../server/pd/pd-member.js'),
    import('../../runtime/process/logging.js'),
    import('../../datadir/storage.js'),
    import('../../security/cluster-secret.js'),
    import('../../engine/native-raft-log.js'),
  ])
  const settings = pdSettings(values)
  const tls = tlsSettings(values)
  const secret = openClusterSecret(settings.clusterSecretFile)
  await (await import('../../runtime/files/space-wait.js')).waitForSpace(settings.name, settings.dataDir)
  const log = createLog(config.log)
  for (const text of values.warnings) log(settings.name, 'warn', 'config.warning', { text })
  return await runNode({
    log,
    config,
    stopWithStdin: options.stopWithStdin === true,
    create: onFatal =>
      new PdProcess({
        settings,
        log,
        secret,
        tls,
        onFatal,
        failpoints: options.failpoint ?? [],
        acceptsDataLoss: options.acceptDataLoss,
        config,
        playground: options.inPlayground && playgroundOfParent(),
        openStorage: () =>
          openLogOnDisk('pd', settings.dataDir, { encryption: settings.encryption }, { onDiskError: onFatal }),
      }),
    onReloaded: member => {
      member.applyClusterLogLevel()
    },
    onReady: member => {
      if (options.json) {
        printJson({
          ready: true,
          role: 'pd',
          pid: process.pid,
          name: member.name,
          addresses: member.clientAddresses,
          statusAddress: member.statusAddress,
          grpcAddress: member.grpcAddress,
          dataDir: settings.dataDir,
        })
      }
    },
  })
}
