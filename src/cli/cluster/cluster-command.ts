/** `karst cluster`: its subcommands, flags and output. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { InvalidArgumentError, Option } from 'commander'
import type { Command } from 'commander'
import { shellWord } from '../../common/shell.js'
import { durationOption, integerOption } from '../arguments.js'
import { isConfirmed } from '../confirm.js'
import { exitCodes, printAdvice, printJson, printLine, printNote, printTable } from '../output.js'
import { withConnectionFlags } from '../pasting.js'
import { clusterVariable } from './cluster-option.js'
import { readPackage } from './debian-package.js'
import type { World } from './executor.js'
import { ClusterFolder, createFolder, topologyPath } from './folder.js'
import { withHostLocks } from './host-locks.js'
import { ports, withPort } from './layout.js'
import { openLiveCluster } from './live-cluster.js'
import { deploy, render, renewCertificates, restart, restartAwaitsHealth, status, upgrade } from './operations.js'
import type { Session } from './operations.js'
import { openSsh } from './ssh.js'
import { addressesOf } from './state.js'
import { isHostAddress } from './topology.js'

interface Options {
  readonly cluster: string
  readonly json?: true
}

interface ChangeOptions extends Options {
  readonly timeout: number
  readonly dryRun?: true
  readonly yes?: true
  readonly force?: true
  readonly skip?: readonly string[]
}

const defaultFolder = 'karst-cluster'
const statusMsMax = 30_000

const help = `
Examples:
  karst cluster init 10.0.0.1 10.0.0.2 10.0.0.3     write karst-cluster/topology.toml, for you to edit
  karst cluster deploy karst.deb                    check the hosts, install, start, and wait until the cluster is healthy
  karst cluster status                              show each host and the cluster's health
  karst cluster deploy --dry-run                    show what an edit of the topology would change
  karst cluster upgrade karst-new.deb               upgrade PD and then the nodes, one host at a time
  karst ctl node --cluster karst-cluster            other commands take the addresses and the certificate from the folder

A command that halts or is interrupted continues when you run it again. None deletes data.
Exit codes: 0 success, 1 refused, halted or unhealthy, 2 usage error or invalid topology.`

function hostArgument(text: string, before: readonly string[] = []): readonly string[] {
  if (!isHostAddress(text))
    throw new InvalidArgumentError('Expected an IP address or a DNS name in lower case, without a port.')
  return [...before, text]
}

function folderOption(text: string): string {
  return text === '' ? defaultFolder : text
}

export function register(program: Command): void {
  const cluster = program
    .command('cluster')
    .description('deploy, restart and upgrade a cluster of hosts over ssh')
    .addHelpText('after', help)
  const add = (name: string, about: string): Command =>
    cluster
      .command(name)
      .description(about)
      .addOption(
        new Option('--cluster <dir>', "the cluster's folder")
          .env(clusterVariable)
          .argParser(folderOption)
          .default(defaultFolder),
      )
      .option('--json', 'print one JSON object on stdout')
  const changing = (name: string, about: string): Command =>
    add(name, about)
      .option('--dry-run', 'check the hosts and show the plan, but change no host')
      .option('--yes', 'do not ask on a terminal')
      .addOption(
        new Option('--timeout <duration>', 'time limit for each step')
          .argParser(durationOption)
          .default(600_000, '10m'),
      )
  const stopping = (name: string, about: string): Command =>
    changing(name, about).option(
      '--force',
      'restart services even if that is not safe; the cluster may be unavailable meanwhile',
    )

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
      const folders = (await folder.locked(() => Promise.resolve(render(folder, target)))).map(name =>
        join(target, name),
      )
      if (options.json) printJson({ ok: true, folders })
      else printLine(folders.join('\n'))
    })
  stopping('restart', 'restart the hosts one at a time, each when it is safe to stop')
    .argument('[addresses...]', 'only these hosts', hostArgument)
    .action((addresses: readonly string[], options: ChangeOptions) =>
      change(options, session => restart(session, addresses), restartAwaitsHealth(options.force === true, addresses)),
    )
  stopping('upgrade', 'install another release: first for PD, then for the nodes, one host at a time')
    .argument('<package>', 'the Debian package')
    .action((path: string, options: ChangeOptions) => change(options, session => upgrade(session, readPackage(path))))
  changing('renew-certificates', 'issue all certificates anew, and replace those of the hosts without a restart')
    .option('--days <number>', 'how long they are valid', integerOption(1, 3_650), 365)
    .option('--skip <address>', 'leave this host alone, as while it is down; may be repeated', hostArgument)
    .action((options: ChangeOptions & { readonly days: number }) =>
      change(options, session => renewCertificates(session, options.days, options.skip), options.skip === undefined),
    )
}

function init(addresses: readonly string[], { cluster: folder, json }: Options): void {
  createFolder(folder, addresses)
  if (json) return printJson({ ok: true, topology: topologyPath(folder) })
  const flag = folder === defaultFolder ? '' : ` --cluster ${shellWord(folder)}`
  printLine(`wrote ${topologyPath(folder)}\nEdit it, then run: karst cluster deploy PACKAGE${flag}`)
}

const worldOf = (
  { path, topology, state }: ClusterFolder,
  timeoutMs: number,
  holdsLocks = (): boolean => false,
): World => ({
  holdsLocks,
  remote: openSsh(topology.ssh, path, timeoutMs, printNote),
  cluster: openLiveCluster(path, state?.isFounded ? state.tls : topology.tls, timeoutMs),
  nowMs: Date.now,
  sleep,
  say: text => printNote(withConnectionFlags(text)),
})

async function change(
  options: ChangeOptions,
  run: (session: Session) => Promise<boolean>,
  awaitsHealth = true,
): Promise<void> {
  const folder = new ClusterFolder(options.cluster)
  const { json, timeout: timeoutMs } = options
  let shown = { plan: [] as readonly string[], warnings: [] as readonly string[] }
  const approve: Session['approve'] = async (plan, warnings) => {
    shown = { plan, warnings }
    for (const warning of warnings) printNote(`warning: ${warning}`)
    const mustAsk = process.stdin.isTTY && plan.length > 0 && !options.yes && !options.dryRun
    const text = plan.length === 0 ? 'nothing to change' : ['plan:', ...plan].join('\n  ')
    if (!json) printLine(text)
    else if (mustAsk) printNote(text)
    return !options.dryRun && (!mustAsk || (await isConfirmed()))
  }
  const remaining: string[] = []
  const onDone: Session['onDone'] = problems => {
    remaining.push(...problems)
  }
  const runWith = (holdsLocks?: () => boolean): Promise<boolean> =>
    run({
      folder,
      world: worldOf(folder, timeoutMs, holdsLocks),
      timeoutMs,
      force: options.force === true,
      approve,
      onDone,
    })
  const hosts = folder.topology.hosts.filter(({ address }) => !options.skip?.includes(address))
  const isApplied = await folder.locked(() =>
    options.dryRun ? runWith() : withHostLocks({ ...folder.topology, hosts }, folder.path, runWith),
  )
  const ok = isApplied || options.dryRun === true
  if (!ok) process.exitCode = exitCodes.failed
  for (const problem of remaining) printNote(`warning: ${problem}`)
  if (json) printJson({ ok, isApplied, ...shown })
  else if (!isApplied) printLine('no host was changed')
  else if (remaining.length > 0) printLine(`done, but the problems above remain. Dashboard: ${dashboardOf(folder)}`)
  else
    printLine(
      awaitsHealth
        ? `the cluster is healthy. Dashboard: ${dashboardOf(folder)}`
        : 'done; the other hosts were not checked',
    )
}

const dashboardOf = ({ topology }: ClusterFolder): string =>
  `${topology.tls ? 'https' : 'http'}://${withPort(addressesOf(topology, 'pd')[0]!, ports.pd.status)}/`

async function showStatus(options: Options): Promise<void> {
  const folder = new ClusterFolder(options.cluster)
  const found = await status(folder, worldOf(folder, statusMsMax))
  const { hosts, certificatesExpireAt, problems, notes } = found
  if (problems.length > 0) process.exitCode = exitCodes.failed
  if (options.json) return printJson({ isWell: problems.length === 0, ...found, dashboard: dashboardOf(folder) })
  printTable(
    ['host', 'PD', 'node', 'stores', 'version'],
    hosts.map(({ address, services, stores, version, isPdLeader }) => [
      address,
      `${services.pd ?? '-'}${isPdLeader ? ', leader' : ''}`,
      services.node ?? '-',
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
