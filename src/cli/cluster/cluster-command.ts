/** `karst cluster`: its subcommands, flags and output. */
import { join } from 'node:path'
import type { Command } from 'commander'
import { shellWord } from '../../common/shell.js'
import { exitCodes } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { lossOption, type LossOptions } from '../node/loss-option.js'
import { printAdvice, printJson, printLine, printTable } from '../output.js'
import { readPackage } from '../../deploy/debian-package.js'
import { ClusterFolder, createFolder, topologyPath } from '../../deploy/folder.js'
import {
  deploy,
  reload,
  render,
  renewCertificates,
  restart,
  restartAwaitsHealth,
  start,
  status,
  stop,
  upgrade,
} from '../../deploy/operations.js'
import { registerResetPassword } from './reset-password-command.js'
import {
  change,
  dashboardOf,
  defaultFolder,
  hostArgument,
  subcommandsOf,
  worldOf,
  type ChangeOptions,
  type Options,
} from './subcommand.js'
import { registerTrustCommands } from './trust-command.js'

const statusMsMax = 30_000

const help = `
Examples:
  karst cluster init 10.0.0.1 10.0.0.2 10.0.0.3     write karst-cluster/topology.toml, for you to edit
  karst cluster deploy karst.deb                    check the hosts, install, start, and wait until the cluster is healthy
  karst cluster status                              show each host and the cluster's health
  karst cluster deploy --dry-run                    show what an edit of the topology would change
  karst cluster reload                              apply the edited settings that need no restart
  karst cluster stop                                stop the whole cluster, until you run karst cluster start
  karst cluster upgrade karst-new.deb               upgrade PD and then the nodes, one host at a time
  karst cluster withdraw app                        refuse the certificates of the client app, and issue a new one
  karst cluster recover 10.0.0.1                    rebuild a lost folder from the hosts
  karst ctl node --cluster karst-cluster            other commands take the addresses and the certificate from the folder

A command that halts or is interrupted continues when you run it again. None deletes data.
Exit codes: 0 success, 1 refused, halted or unhealthy, 2 usage error or invalid topology.`

export function register(program: Command): void {
  const cluster = program
    .command('cluster')
    .description('deploy, restart and upgrade a cluster of hosts over ssh')
    .addHelpText('after', help)
  const subcommands = subcommandsOf(cluster)
  const { add, changing, stopping } = subcommands

  add('init', 'write a topology file for these hosts')
    .argument('<addresses...>', 'IP addresses or DNS names', hostArgument)
    .action(init)
  stopping('deploy', 'make the hosts match the topology: install, add hosts, apply settings')
    .argument('[package]', 'the Debian package; needed for hosts that lack karst')
    .option('--skip <address>', 'leave this host alone, as while you replace it; may be repeated', hostArgument)
    .action((path: string | undefined, options: ChangeOptions) =>
      change(
        options,
        session => deploy(session, path === undefined ? undefined : readPackage(path), options.skip ?? []),
        options.skip === undefined,
      ),
    )
  add('status', "show each host and the cluster's health; exits with 1 if there is a problem").action(showStatus)
  add('render', "write each host's files into a folder, and contact no host")
    .argument('<dir>', 'gets one folder for each host')
    .action(async (target: string, options: Options) => {
      const folder = new ClusterFolder(options.cluster)
      const folders = (await folder.locked(() => render(folder, target))).map(name => join(target, name))
      if (options.json) printJson({ ok: true, folders })
      else printLine(folders.join('\n'))
    })
  stopping('restart', 'restart the hosts one at a time, each when it is safe to stop')
    .argument('[addresses...]', 'only these hosts', hostArgument)
    .action((addresses: readonly string[], options: ChangeOptions) =>
      change(options, session => restart(session, addresses), restartAwaitsHealth(options.force === true, addresses)),
    )
  const skip = [
    '--skip <address>',
    'leave this host alone, as while it is down; may be repeated',
    hostArgument,
  ] as const
  stopping('stop', 'stop the whole cluster, or some hosts when that is safe')
    .argument('[addresses...]', 'only these hosts', hostArgument)
    .option(...skip)
    .action((addresses: readonly string[], options: ChangeOptions) =>
      change(options, session => stop(session, addresses, options.skip ?? []), false, 'stopped'),
    )
  changing('start', 'start the services that do not run')
    .argument('[addresses...]', 'only these hosts', hostArgument)
    .option(...skip)
    .addOption(lossOption())
    .action((addresses: readonly string[], options: ChangeOptions & LossOptions) =>
      change(
        options,
        session => start(session, addresses, options.skip ?? [], options.acceptDataLoss),
        addresses.length === 0 && !options.skip,
      ),
    )
  changing('reload', "write the topology's settings, and apply those that need no restart")
    .option(...skip)
    .action((options: ChangeOptions) =>
      change(options, session => reload(session, options.skip ?? []), false, 'reloaded'),
    )
  stopping('upgrade', 'install another release: one host at a time, PD first, or on all hosts of a stopped cluster')
    .argument('<package>', 'the Debian package')
    .option(...skip)
    .action((path: string, options: ChangeOptions) =>
      change(options, session => upgrade(session, readPackage(path), options.skip), !options.skip),
    )
  changing('renew-certificates', 'issue all certificates anew, and replace those of the hosts without a restart')
    .option('--days <number>', 'how long they are valid', integerOption(1, 3_650), 365)
    .option('--skip <address>', 'leave this host alone, as while it is down; may be repeated', hostArgument)
    .action((options: ChangeOptions & { readonly days: number }) =>
      change(options, session => renewCertificates(session, options.days, options.skip), options.skip === undefined),
    )
  registerResetPassword({ add, changing, stopping })
  registerTrustCommands(subcommands)
}

function init(addresses: readonly string[], { cluster: folder, json }: Options): void {
  createFolder(folder, addresses)
  if (json) return printJson({ ok: true, topology: topologyPath(folder) })
  const flag = folder === defaultFolder ? '' : ` --cluster ${shellWord(folder)}`
  printLine(`wrote ${topologyPath(folder)}\nEdit it, then run: karst cluster deploy PACKAGE${flag}`)
}

async function showStatus(options: Options): Promise<void> {
  const folder = new ClusterFolder(options.cluster)
  const found = await status(folder, worldOf(folder, statusMsMax))
  const { hosts, certificatesExpireAt, problems, notes } = found
  if (problems.length > 0) process.exitCode = exitCodes.failed
  if (options.json) return printJson({ isWell: problems.length === 0, ...found, dashboard: dashboardOf(folder) })
  const others = [...new Set(hosts.flatMap(host => Object.keys(host.services)))].filter(
    name => !['pd', 'node'].includes(name),
  )
  printTable(
    ['host', 'PD', 'node', ...others, 'stores', 'version'],
    hosts.map(({ address, services, stores, version, isPdLeader }) => [
      address,
      `${services['pd'] ?? '-'}${isPdLeader ? ', leader' : ''}`,
      services['node'] ?? '-',
      ...others.map(name => services[name] ?? '-'),
      stores.join(','),
      version,
    ]),
  )
  printLine(`\ndashboard ${dashboardOf(folder)}`)
  printLine(
    certificatesExpireAt === null
      ? 'TLS is off'
      : `certificates are valid until ${certificatesExpireAt.substring(0, 10)}`,
  )
  for (const note of notes) printAdvice(`note: ${note}`)
  for (const problem of problems) printAdvice(`! ${problem.replace(/\s*\n\s*/g, '. ')}`)
  if (problems.length === 0) printLine('the cluster is healthy')
}
