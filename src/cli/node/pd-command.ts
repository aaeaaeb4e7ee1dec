import type { Command } from 'commander'
import type { LiveConfig } from '../../server/config/live.js'
import type { ConfigValues } from '../../server/config/load.js'
import { pdSchema, pdSettings } from '../../server/config/pd-schema.js'
import { growHeapAs } from '../../server/process/heap-growth.js'
import { addNodeOptions, liveConfig, readNodeOptions } from './node-options.js'
import type { NodeOptions } from './node-options.js'
import { printJson } from '../output.js'
import { playgroundOfParent } from '../playground/playground-link.js'

const help = `
Examples:
  karst pd --data-dir ./data/pd                          one member, clients on 127.0.0.1:2379, HTTP on 127.0.0.1:2380
  karst pd --name pd-1 --client-urls http://10.0.0.1:2379 --peer-urls http://10.0.0.1:2380 \\
           --initial-cluster pd-1=http://10.0.0.1:2380,pd-2=http://10.0.0.2:2380,pd-3=http://10.0.0.3:2380
  karst pd --name pd-4 --client-urls http://10.0.0.4:2379 --peer-urls http://10.0.0.4:2380 --join http://10.0.0.1:2379
  karst pd --config pd.toml --config-check               all mistakes at once, with their lines
  karst pd --set replication.max-replicas=5
  karst pd --config-info json                            every key, its meaning and default

SIGTERM or Ctrl-C hands leadership over, then ends; a second signal ends at once.
SIGHUP reopens the log file and takes what changed under [log] in --config; other keys wait for a restart, and the log names them.
Exit codes: 0 stopped as asked, 1 does not start or was removed, 2 configuration, 70 a broken disk or a bug (the last log line says which).`

export function register(program: Command): void {
  addNodeOptions(program.command('pd').description('run a member of PD: ids, timestamps, where every region is'), pdSchema)
    .addHelpText('after', help)
    .action(async (options: NodeOptions, command: Command) => {
      const values = await readNodeOptions(command, pdSchema)
      // Whatever a closed node may have left behind does not keep the process alive.
      if (values !== undefined) process.exit(await run(values, liveConfig(values, command, pdSchema), options))
    })
}

async function run(values: ConfigValues, config: LiveConfig, options: NodeOptions): Promise<number> {
  const [{ runNode }, { PdProcess }, { createLog }, { openLogOnDisk }, { openClusterSecret }] = await Promise.all([
    import('../../server/process/run-node.js'), import('../../server/pd/pd-member.js'),
    import('../../server/process/logging.js'), import('../../server/data/storage.js'),
    import('../../server/network/cluster-secret.js'), import('../../engine/native-raft-log.js')])
  const settings = pdSettings(values)
  const secret = openClusterSecret(settings.clusterSecretFile)
  const log = createLog(config.log)
  growHeapAs('pd')
  return await runNode({
    log, config, stopWithStdin: options.stopWithStdin === true,
    create: onFatal => new PdProcess({
      settings, log, secret, onFatal, failpoints: options.failpoint ?? [], config: () => config.all(),
      setLogLevel: level => { log.reopen(config.withLogLevel(level)) },
      playground: options.inPlayground && playgroundOfParent(),
      openStorage: () => openLogOnDisk('pd', settings.dataDir, {}),
    }),
    onReady: member => {
      if (options.json) {
        printJson({
          ready: true, role: 'pd', pid: process.pid, name: member.name, addresses: member.clientAddresses,
          statusAddress: member.statusAddress, grpcAddress: member.grpcAddress, dataDir: settings.dataDir,
        })
      }
    },
  })
}
