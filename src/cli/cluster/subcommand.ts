/** The flags and the output that the subcommands of `karst cluster` share. */
import { hostname, userInfo } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { InvalidArgumentError, Option, type Command } from 'commander'
import { exitCodes } from '../../runtime/process/command-error.js'
import { durationOption } from '../arguments.js'
import { isConfirmed } from '../confirm.js'
import { printJson, printLine, printNote } from '../output.js'
import { withConnectionFlags } from '../pasting.js'
import { clusterVariable } from './cluster-option.js'
import type { World } from '../../deploy/executor.js'
import { ClusterFolder } from '../../deploy/folder.js'
import { withHostLocks } from '../../deploy/host-locks.js'
import { ports, withPort } from '../../deploy/layout.js'
import { openLiveCluster } from '../../deploy/live-cluster.js'
import type { Session } from '../../deploy/session.js'
import { openSsh } from '../../deploy/ssh.js'
import { addressesOf } from '../../deploy/state.js'
import { isHostAddress } from '../../deploy/topology.js'

export interface Options {
  readonly cluster: string
  readonly json?: true
}

export interface ChangeOptions extends Options {
  readonly timeout: number
  readonly dryRun?: true
  readonly yes?: true
  readonly force?: true
  readonly skip?: readonly string[]
}

export const defaultFolder = 'karst-cluster'

export function hostArgument(text: string, before: readonly string[] = []): readonly string[] {
  if (!isHostAddress(text))
    throw new InvalidArgumentError('Expected an IP address or a DNS name in lower case, without a port.')
  return [...before, text]
}

function folderOption(text: string): string {
  return text === '' ? defaultFolder : text
}

/** Each adds a subcommand with the flags of its kind: any command, one that changes hosts, and one that also stops services. */
export type Subcommands = Readonly<Record<'add' | 'changing' | 'stopping', (name: string, about: string) => Command>>

export function subcommandsOf(cluster: Command): Subcommands {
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
      'stop services even if that is not safe; the cluster may be unavailable meanwhile',
    )
  return { add, changing, stopping }
}

function operatorName(): string {
  try {
    return `${process.env['SUDO_USER'] ?? userInfo().username}@${hostname()}`
  } catch {
    // A container's user may have no name.
    return hostname()
  }
}

export const worldOf = (
  { path, topology, state }: ClusterFolder,
  timeoutMs: number,
  holdsLocks = (): boolean => false,
): World => ({
  holdsLocks,
  author: topology.tls ? `admin (${operatorName()})` : operatorName(),
  remote: openSsh(topology.ssh, path, timeoutMs, printNote),
  cluster: openLiveCluster(path, state?.isFounded ? state.tls : topology.tls, timeoutMs),
  nowMs: Date.now,
  sleep,
  say: text => printNote(withConnectionFlags(text)),
})

export async function change(
  options: ChangeOptions,
  run: (session: Session) => Promise<boolean>,
  awaitsHealth = true,
  uncheckedText = 'done; the other hosts were not checked',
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
  else printLine(awaitsHealth ? `the cluster is healthy. Dashboard: ${dashboardOf(folder)}` : uncheckedText)
}

export const dashboardOf = ({ topology }: ClusterFolder): string =>
  `${topology.tls ? 'https' : 'http'}://${withPort(addressesOf(topology, 'pd')[0]!, ports.pd.status)}/`
