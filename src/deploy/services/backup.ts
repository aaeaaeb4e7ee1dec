/**
 * The `[backup]` section: a timer on every PD host, which runs packaging/cluster/backup-job.mjs. That file explains why exactly one
 * host acts. `deploy` starts the log and waits for its first base, so a wrong location or key halts the command that has set it.
 */
import type { TaskStatus } from '../../backup/continuous.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { shellWord } from '../../common/shell.js'
import { tlsEnvironment } from '../../security/command-tls.js'
import { messageOf, type World } from '../executor.js'
import type { Extension, ExtensionInput, ExtensionPlan, ServiceStatus, StatusInput } from '../extension.js'
import { backupDropInOf, hostPaths, instanceOf } from '../layout.js'
import { isActive } from '../probe.js'
import { backupDirectoryOf, header, pdAddresses, unitPathWord } from '../render.js'
import { addressesOf } from '../state.js'
import type { Surveyed, Task } from '../steps.js'
import type { Host, Topology } from '../topology.js'
import {
  changedFiles,
  changedLines,
  hostNode,
  isDeployed,
  lastLogLines,
  markerOf,
  ownFilesOnly,
  packagedText,
  removeScript,
  sandbox,
  unitPathOf,
  unitStateOf,
  writeScript,
  type ServiceFile,
} from './daemon.js'
import type { BackupSection } from './sections.js'

const name = 'karst-backup'
const timer = `${name}.timer`
const service = `${name}.service`
const paths = {
  program: `/opt/${name}/backup-job.mjs`,
  job: `/etc/${name}/job.json`,
  location: `/etc/${name}/location.json`,
}
const jobCommand = `${hostNode} ${paths.program} /etc/${name}`
/** Says that the log has not been started with the host's location.json yet. */
const marker = markerOf(name, 'restart')

const json = (value: unknown): string => `${JSON.stringify(value, null, 2)}\n`
const hasPd = ({ host }: Surveyed): boolean => host.services.includes('pd')
const hasJob = ({ facts }: Surveyed): boolean => isDeployed(facts, name)

function locationOf({ location, s3Endpoint, s3Region, s3Keys }: BackupSection, keyFlags: readonly string[]): unknown {
  return {
    location,
    flags: [
      ...(s3Endpoint ? ['--s3-endpoint', s3Endpoint] : []),
      ...(s3Region ? ['--s3-region', s3Region] : []),
      ...keyFlags,
    ],
    logFlags: location.startsWith('s3:') && s3Keys === undefined ? ['--node-credentials'] : ['--continuous'],
    environment: s3Keys === undefined ? {} : { AWS_ACCESS_KEY_ID: s3Keys.id, AWS_SECRET_ACCESS_KEY: s3Keys.secret },
  }
}

export function backupFiles({ address }: Host, topology: Topology, backup: BackupSection): ServiceFile[] {
  const { tls } = topology
  const directory = backupDirectoryOf(topology)
  const job = {
    member: instanceOf(address, 'pd'),
    connection: ['--pd', pdAddresses(topology).join(','), ...(tls ? [] : ['--cluster-secret-file', hostPaths.secret])],
    environment: tls ? tlsEnvironment({ caPath: hostPaths.ca, certPath: hostPaths.cert, keyPath: hostPaths.key }) : {},
    at: backup.at,
    keep: backup.keep,
    ...(topology.allowsPlaintextBackups && { allowsPlaintext: true }),
  }
  const serviceText = `${header}
[Unit]
Description=Daily base and pruning of karst's continuous backup

[Service]
Type=oneshot
ExecStart=${jobCommand} run
User=karst
Group=karst
StateDirectory=${name}
Nice=10
${directory === undefined ? '' : `ReadWritePaths=${unitPathWord(directory)}\n`}${ownFilesOnly}
${sandbox}
`
  // Each host has a minute of its own, so that two never begin together while PD changes its leader.
  const timerText = `${header}
[Timer]
OnCalendar=*:${addressesOf(topology, 'pd').sort().indexOf(address)}/10 UTC
AccuracySec=1s

[Install]
WantedBy=timers.target
`
  return [
    { path: paths.program, text: packagedText('packaging/cluster/backup-job.mjs') },
    { path: paths.job, text: json(job) },
    {
      path: paths.location,
      text: json(locationOf(backup, topology.backupKey === undefined ? [] : ['--key-file', topology.backupKey])),
      isPrivate: true,
    },
    { path: unitPathOf(name, 'timer'), text: timerText },
    { path: unitPathOf(name), text: serviceText },
  ]
}

/** @returns null if the cluster has no task, and undefined if no host can tell */
async function logTask({ remote }: World, hosts: readonly Surveyed[]): Promise<TaskStatus | null | undefined> {
  const one = hosts.find(other => hasJob(other) && isActive(other.facts, other.host.address, 'pd'))
  const parsed = parseJson(one === undefined ? '' : await remote.run(one.host, `${jobCommand} status`).catch(messageOf))
  return parsed.ok && (parsed.value === null || isObject(parsed.value))
    ? (parsed.value as TaskStatus | null)
    : undefined
}

const hasNoLog = (task: TaskStatus | null | undefined): boolean =>
  task === null || task?.hasEnded === true || task?.kind === 'br'

const task = (host: Host, text: string, script: string, changes: readonly string[] = []): Task => ({
  kind: 'task',
  host,
  text,
  changes,
  run: context => context.script(host, script),
})

const startTimer = ({ host }: Surveyed): Task =>
  task(
    host,
    'start the backup timer',
    `systemctl daemon-reload\nsystemctl enable --quiet ${timer}\nsystemctl restart ${timer}`,
  )
const isTimerOn = ({ facts }: Surveyed): boolean => unitStateOf(facts, timer) === 'active'

/**
 * A job that is running, as for an interrupted command, ends first. Before the first deployment the user karst does not exist, so it gets
 * a directory that is still empty and root's.
 */
function startLogScript(directory: string | undefined): string {
  const request = `/var/lib/${name}/start`
  const folder = `${shellWord(directory ?? '')}/`
  const adopt = `[ -z "$(find ${folder} -maxdepth 0 -empty -user root)" ] || chown karst: ${folder}`
  return `${directory === undefined ? '' : adopt}
systemctl daemon-reload
install -d -o karst -g karst /var/lib/${name}
while [ "$(systemctl is-active ${service})" = activating ]; do sleep 1; done
touch ${request}
while [ -e ${request} ]; do
  systemctl start ${service} 2>/dev/null || { rm -f ${request}; ${lastLogLines(name, 6)} >&2; exit 1; }
done`
}

async function planDeployment({ folder, survey, world, found }: ExtensionInput): Promise<ExtensionPlan> {
  const { topology } = folder
  const { backup } = topology
  const leaving = survey.hosts.filter(one => hasJob(one) && (backup === undefined || !hasPd(one)))
  const removals = leaving.map(({ host }) =>
    task(host, 'remove the backup timer', removeScript(name, [timer, service])),
  )
  if (backup === undefined) {
    if (leaving.length > 0)
      found.warnings.push(
        'the topology has no [backup] any more, but its log goes on, without bases and pruning: end it with `karst backup stop`',
      )
    return { after: [removals] }
  }
  for (const address of addressesOf(folder.state ?? topology, 'pd').filter(
    old => !topology.hosts.some(host => host.address === old),
  ))
    found.warn(address, `it is no longer in the topology. On the host, run: systemctl disable --now ${timer}`)
  const directory = backupDirectoryOf(topology)
  for (const { host, facts } of directory === undefined ? [] : survey.hosts) {
    if (host.services.length > 0 && facts.lines('backup-directory').length === 0)
      found.refuse(
        host.address,
        `the backup location ${backup.location} is not a directory: mount the same file system there on all hosts`,
      )
  }
  const members = survey.hosts
    .filter(hasPd)
    .map(one => ({ one, files: changedFiles(one.facts, backupFiles(one.host, topology, backup)) }))
  const log = survey.live === undefined ? undefined : await logTask(world, survey.hosts)
  if (log?.kind === 'br')
    found.problems.push(
      `a cluster has one log, and this one has the task ${log.name} of br log: stop it, or remove [backup]`,
    )
  const startsLog =
    hasNoLog(log) ||
    log?.baseTs === null ||
    !survey.hosts.some(hasJob) ||
    members.some(
      ({ one, files }) =>
        one.facts.hashes.has(marker) || (hasJob(one) && files.some(file => file.path === paths.location)),
    )
  const writes = members.flatMap(({ one, files }) => {
    const marked = startsLog ? [{ path: marker, text: '' }, ...files] : files
    const text = `configure the backup to ${backup.location}`
    return marked.length === 0
      ? []
      : task(one.host, text, writeScript(name, 'karst', marked), changedLines(one.facts, files))
  })
  const leader = survey.live?.members.find(member => member.isLeader)?.name
  const starter = members.find(({ one }) => instanceOf(one.host.address, 'pd') === leader) ?? members[0]
  const start = (startsLog && starter !== undefined ? [starter.one.host] : []).map(
    (host): Task => ({
      kind: 'task',
      host,
      text: 'start the continuous backup, and take a base',
      run: async context => {
        await context.script(host, startLogScript(directory))
        for (const { one } of members) await context.script(one.host, `rm -f ${marker}`)
      },
    }),
  )
  const timers = members
    .filter(({ one, files }) => files.length > 0 || startsLog || !isTimerOn(one))
    .map(({ one }) => startTimer(one))
  return { after: [removals, writes, start, timers] }
}

function plan(input: ExtensionInput): ExtensionPlan | Promise<ExtensionPlan> {
  const { command, survey } = input
  if (command === 'deploy') return planDeployment(input)
  const hosts = survey.hosts.filter(hasJob)
  if (command === 'stop')
    return {
      before: [
        hosts
          .filter(isTimerOn)
          .map(({ host }) => task(host, 'stop the backup timer', `systemctl stop ${timer} ${service}`)),
      ],
    }
  if (command === 'reload' || command === 'renew-certificates') return {}
  const updates = (command === 'upgrade' ? hosts : []).flatMap(({ host, facts }) => {
    const files = changedFiles(facts, [{ path: paths.program, text: packagedText('packaging/cluster/backup-job.mjs') }])
    return files.length === 0 ? [] : task(host, 'update the backup job', writeScript(name, 'karst', files))
  })
  return { after: [updates, hosts.filter(one => !isTimerOn(one)).map(startTimer)] }
}

async function status({ folder: { topology }, world, hosts, found }: StatusInput): Promise<ServiceStatus[]> {
  const { backup } = topology
  if (backup === undefined) return []
  const log = await logTask(world, hosts)
  if (hasNoLog(log))
    found.problems.push(
      'the continuous backup does not run: see `karst backup status`, and start it with `karst cluster deploy`',
    )
  else if (log?.baseDamage !== undefined)
    found.problems.push(`${log.baseDamage}. \`karst cluster deploy\` takes a new one`)
  else if (log?.restoreProblem !== undefined) found.problems.push(log.restoreProblem)
  else if (log?.baseUnchecked !== undefined)
    found.warnings.push(`the files of the backup's newest base were not checked: ${log.baseUnchecked}`)
  return addressesOf(topology, 'pd').map(address => {
    const one = hosts.find(({ host }) => host.address === address)
    if (one === undefined) return { address, service: 'backup', state: 'unknown' }
    const { host, facts } = one
    const state = unitStateOf(facts, service) === 'failed' ? 'failed' : unitStateOf(facts, timer)
    if (state === 'failed') found.refuse(address, `the last backup job failed: see \`journalctl --unit ${name}\` there`)
    else if (state !== 'active') found.refuse(address, `the backup timer is ${state}`)
    if (facts.hashes.has(marker) || changedFiles(facts, backupFiles(host, topology, backup)).length > 0)
      found.warn(address, 'its backup job differs from the topology: run `karst cluster deploy`')
    return { address, service: 'backup', state }
  })
}

function probe({ address }: Host, topology: Topology): string {
  const directory = backupDirectoryOf(topology)
  const dropIn = shellWord(backupDropInOf(address))
  return `for unit in ${timer} ${service}; do echo addon $unit $(systemctl is-active $unit); done
sha256sum /etc/${name}/* ${paths.program} ${unitPathOf(name, 'timer')} ${unitPathOf(name)} ${dropIn} | each hash
for file in ${paths.job} ${dropIn}; do [ -e "$file" ] && echo "text $file $(base64 -w 0 "$file")"; done
${directory === undefined ? '' : `timeout 20 test -d ${shellWord(directory)} && echo backup-directory yes`}`
}

export const backupExtension: Extension = { probe, plan, status }
