/** Plans the steps of TiDB, the HTTP API, Prometheus and the node exporter for each command, and reports their status. */
import { join } from 'node:path'
import { readFileIfThere } from '../../runtime/files/files.js'
import { sha256Of } from '../checks.js'
import { forAll, messageOf, type StepContext } from '../executor.js'
import type { Extension, ExtensionInput, ExtensionPlan, ServiceStatus, StatusInput } from '../extension.js'
import { addonNames, hostPaths } from '../layout.js'
import type { Facts } from '../probe.js'
import type { State } from '../state.js'
import type { Surveyed, Task } from '../steps.js'
import { hostsWith, type Topology } from '../topology.js'
import { api, apiAccessPath } from './api.js'
import {
  bringUp,
  changedFiles,
  changedLines,
  getCommand,
  isDeployed,
  markerOf,
  removeScript,
  unitPathOf,
  unitStateOf,
  writeScript,
  type Daemon,
} from './daemon.js'
import { debianInstallScript, exporter, prometheus, prometheusConfigPath, prometheusUrl, unscraped } from './monitor.js'
import { openSqlPort, optionFile, optionFileText, writeOptionFile } from './sql-password.js'
import { tidb, tidbPaths } from './tidb.js'
import { checkScript, chooseProgram, uploadProgram, type TidbProgram } from './tidb-program.js'

const daemons = [tidb, api, prometheus, exporter]
const names = daemons.map(({ kind }) => addonNames[kind])

const stateOf = (facts: Facts, { kind }: Daemon): string => unitStateOf(facts, `${addonNames[kind]}.service`)
const has = (facts: Facts, { kind }: Daemon): boolean => isDeployed(facts, addonNames[kind])
const isPending = (facts: Facts, { kind }: Daemon, action: 'restart' | 'reload'): boolean =>
  facts.hashes.has(markerOf(addonNames[kind], action))
const isOpen = (facts: Facts): boolean => facts.hashes.has(tidbPaths.open)

/** The topology without the hosts and addons that no deployment has reached. */
export const deployedPart = (topology: Topology, state: State): Topology => ({
  ...topology,
  hosts: topology.hosts.flatMap(host => {
    const record = state.hosts.find(({ address }) => address === host.address)
    return record === undefined ? [] : { ...host, addons: host.addons.filter(addon => record.addons?.includes(addon)) }
  }),
})

/** A command, and the topology that it brings the daemons to. */
interface Planning extends ExtensionInput {
  readonly topology: Topology
}

/** Only `deploy` adds a daemon to a host. */
const hostsOf = ({ survey, topology, command }: Planning, daemon: Daemon): Surveyed[] =>
  survey.hosts.filter(
    ({ host, facts }) => daemon.runsOn(host, topology) && (command === 'deploy' || has(facts, daemon)),
  )

function checkPorts({ topology, found }: Planning, daemon: Daemon, { host, facts }: Surveyed): void {
  const isStopped = ['inactive', 'failed'].includes(stateOf(facts, daemon))
  const unit = isStopped ? '' : (facts.texts.get(unitPathOf(addonNames[daemon.kind])) ?? '')
  const advice =
    daemon === tidb || daemon === api
      ? 'stop the program that has it'
      : `stop that program, or set monitor.${daemon === exporter ? 'exporter-' : ''}port`
  for (const port of daemon.ports(topology)) {
    if (facts.listeningPorts.includes(port) && !new RegExp(`[ :]${port}\\s`).test(unit))
      found.refuse(
        host.address,
        `${daemon.title} needs port ${port}, which is in use: see \`ss -ltnp\` there, and ${advice}`,
      )
  }
}

/** Another cluster may still use the host. And its TiDB has a port that is open already, so this database would never be secured. */
function checkLeftovers({ folder, found }: Planning, { host, facts }: Surveyed): void {
  const left = daemons.filter(daemon => has(facts, daemon)).map(({ kind }) => addonNames[kind])
  if (left.length === 0 || facts.hashes.get(hostPaths.secret) === sha256Of(folder.credentials.secret)) return
  const paths = left.flatMap(name => [`/etc/${name}`, unitPathOf(name)])
  found.refuse(
    host.address,
    `it has ${left.join(', ')} of another cluster. Check --cluster. To reuse the host, run there: ` +
      `systemctl disable --now ${left.join(' ')}; rm -r ${paths.join(' ')}`,
  )
}

/** The step that brings one daemon up to date, if it needs one. @param program  a tidb-server that the host gets */
function stepOf(planning: Planning, daemon: Daemon, one: Surveyed, program?: TidbProgram): Task[] {
  const { command, folder, topology, survey, found } = planning
  const [{ host, facts }, { title, debianPackage }, name] = [one, daemon, addonNames[daemon.kind]]
  const isRunning = stateOf(facts, daemon) === 'active'
  const isRenewal = command === 'renew-certificates'
  // Certificates are renewed after the planning, so the step looks at the files again.
  const outdated = (): ReturnType<Daemon['files']> =>
    command === 'start' || command === 'restart'
      ? []
      : changedFiles(facts, daemon.files(host, topology, folder.credentials))
  const files = outdated()
  const opens = daemon === tidb && !isOpen(facts)
  // The HTTP API runs from karst's own package.
  const mustRestart = command === 'restart' || (daemon === api && command === 'upgrade')
  const restarts =
    mustRestart ||
    program !== undefined ||
    opens ||
    isPending(facts, daemon, 'restart') ||
    files.some(file => file.needs === 'restart')
  const reloads = isPending(facts, daemon, 'reload') || files.some(file => file.needs === 'reload')
  // What the operator has stopped stays so.
  const staysStopped = (isRenewal || command === 'reload') && stateOf(facts, daemon) === 'inactive'
  if (command === 'reload' && restarts) {
    found.warn(host.address, `the changes to ${title} need a restart: run \`karst cluster deploy\``)
    return []
  }
  if (!isRenewal && files.length === 0 && (staysStopped || (isRunning && !restarts && !reloads))) return []
  if (daemon === tidb && isRunning && restarts && !opens && hostsWith(topology, 'tidb').length === 1)
    found.warn(host.address, 'SQL is unavailable while its only TiDB restarts')
  const isFirst = !survey.hosts.some(other => isOpen(other.facts))
  const action = staysStopped ? [] : !isRunning ? ['start'] : restarts ? ['restart'] : reloads ? ['reload'] : []
  const verbs = [
    ...(program !== undefined || !has(facts, daemon)
      ? ['install']
      : isRenewal || files.length > 0
        ? ['configure']
        : []),
    ...action,
  ]
  const run = async (context: StepContext): Promise<void> => {
    const written = outdated()
    if (debianPackage !== undefined && command === 'deploy')
      await context.script(host, debianInstallScript(debianPackage))
    if (program !== undefined) await uploadProgram(context, host, program)
    const hasNewConfig = written.some(({ path }) => path === tidbPaths.config)
    const check = daemon === tidb ? checkScript(name, hasNewConfig, program, markerOf(name, 'restart')) : ''
    const marker = mustRestart ? [{ path: markerOf(name, 'restart'), text: '' }] : []
    await context.script(host, writeScript(name, name, [...marker, ...written], check))
    if (staysStopped) return
    await bringUp(context, daemon, host, topology)
    if (opens) await openSqlPort(context, folder.path, host, topology, isFirst)
  }
  const text = `${verbs.join(' and ')} ${title}${opens ? ', and open its SQL port once root has a password' : ''}`
  return [{ kind: 'task', host, text, changes: changedLines(facts, files), run }]
}

/** One server at a time, and those that do not serve first, so that a bad program or setting stops no second one. */
async function tidbStages(planning: Planning): Promise<Required<ExtensionPlan>> {
  const { folder, topology, found, survey } = planning
  const serves = ({ facts }: Surveyed): number =>
    Number(stateOf(facts, tidb) === 'active' && !isPending(facts, tidb, 'restart'))
  const servers = hostsOf(planning, tidb).toSorted((left, right) => serves(left) - serves(right))
  const chosen = await chooseProgram(planning, servers)
  const steps = servers.flatMap(one =>
    stepOf(planning, tidb, one, chosen?.hosts.includes(one) ? chosen.program : undefined),
  )
  if (servers.length > 0 && !survey.hosts.some(({ facts }) => isOpen(facts))) {
    if (topology.tidbHosts.length > 0)
      found.warnings.push(
        'if root has no password yet, it gets one and SQL requires TLS, also on the TiDB servers that you run by hand',
      )
    if (!topology.tls)
      found.warnings.push("without TLS, TiDB's status port gives data and control to anyone who reaches it")
  }
  const local = (text: string, run: Task['run']): Task[] => [
    { kind: 'task', host: { address: 'this machine' }, text, run },
  ]
  const wanted = optionFileText(folder.path, topology)
  const isCurrent =
    servers.every(({ facts }) => isOpen(facts)) && wanted === readFileIfThere(join(folder.path, optionFile))
  const options = local(`write ${optionFile}`, async context => writeOptionFile(context, folder.path, topology))
  const build = local('build tidb-server, unless it is in the cache', async () => void (await chosen?.program.path()))
  return {
    before: chosen?.program.origin.startsWith('pinned') ? [build] : [],
    after: [...steps.map(step => [step]), servers.length === 0 || isCurrent ? [] : options],
  }
}

/** A deployment that reports success has a Prometheus that reaches every service. */
const awaitScrapes = ({ topology, survey }: Planning, { host }: Surveyed): Task => ({
  kind: 'task',
  host,
  text: `wait until Prometheus scrapes every service, at ${prometheusUrl(host, topology)}`,
  run: ({ until, world }) =>
    until(`${host.address}: Prometheus does not scrape every service`, () =>
      unscraped(
        world,
        host,
        topology,
        survey.hosts.map(one => one.host),
      ),
    ),
})

function removals({ survey, topology, folder, found }: Planning): Task[] {
  const { hosts: before = [] } = folder.state ?? {}
  for (const { address, addons = [] } of before.filter(
    old => !topology.hosts.some(host => host.address === old.address),
  )) {
    const isMonitored =
      before.some(host => host.addons?.includes('monitor')) && (topology.tls || addons.includes('monitor'))
    const units = [...addons.map(addon => addonNames[addon]), ...(isMonitored ? [addonNames.exporter] : [])]
    if (units.length > 0)
      found.warn(
        address,
        `it is no longer in the topology. On the host, run: systemctl disable --now ${units.join(' ')}`,
      )
  }
  return survey.hosts.flatMap(({ host, facts }) =>
    daemons
      .filter(daemon => has(facts, daemon) && !daemon.runsOn(host, topology))
      .map(({ kind, title }): Task => {
        const script = removeScript(addonNames[kind], [`${addonNames[kind]}.service`])
        return {
          kind: 'task',
          host,
          text: `remove ${title}, and keep /var/lib/${addonNames[kind]}`,
          run: context => context.script(host, script),
        }
      }),
  )
}

const stops = ({ survey }: ExtensionInput): Task[] =>
  survey.hosts.flatMap(({ host, facts }) =>
    daemons
      .filter(daemon => stateOf(facts, daemon) !== 'inactive')
      .map(
        ({ kind, title }): Task => ({
          kind: 'task',
          host,
          text: `stop ${title}`,
          run: context => context.script(host, `systemctl stop ${addonNames[kind]}`),
        }),
      ),
  )

async function plan(input: ExtensionInput): Promise<ExtensionPlan> {
  const { command, folder, state } = input
  if (command === 'stop') return { before: [stops(input)] }
  const planning = { ...input, topology: command === 'deploy' ? folder.topology : deployedPart(folder.topology, state) }
  for (const daemon of command === 'deploy' ? daemons : [])
    for (const one of hostsOf(planning, daemon)) checkPorts(planning, daemon, one)
  for (const one of command === 'deploy' ? input.survey.hosts : []) checkLeftovers(planning, one)
  const sql = await tidbStages(planning)
  const [exporters = [], monitors = []] = [exporter, prometheus].map(daemon =>
    hostsOf(planning, daemon).flatMap(one => stepOf(planning, daemon, one)),
  )
  // One server at a time, so that the others serve meanwhile.
  const apis = hostsOf(planning, api).map(one => stepOf(planning, api, one))
  const after = [...sql.after, ...apis, exporters, monitors]
  if (command !== 'deploy') return { before: sql.before, after }
  const checks =
    exporters.length + monitors.length === 0
      ? []
      : hostsOf(planning, prometheus).map(one => awaitScrapes(planning, one))
  return { before: sql.before, after: [...after, removals(planning), checks] }
}

async function statusOf(input: StatusInput, daemon: Daemon, { host, facts }: Surveyed): Promise<string> {
  const { folder, world, found, hosts, state: deployed } = input
  const [{ topology }, { title, kind }, state] = [folder, daemon, stateOf(facts, daemon)]
  const isBehind = isPending(facts, daemon, 'restart') || isPending(facts, daemon, 'reload')
  if (isBehind || changedFiles(facts, daemon.files(host, topology, folder.credentials)).length > 0)
    found.warn(host.address, `${title} differs from the topology: run \`karst cluster deploy\``)
  if (state !== 'active') {
    found.refuse(host.address, `${title} is ${state}`)
    return state
  }
  if (daemon === tidb && !isOpen(facts))
    found.refuse(host.address, 'TiDB listens only on loopback: run `karst cluster deploy`')
  const reached = deployedPart(topology, deployed).hosts.filter(({ address }) =>
    hosts.some(one => one.host.address === address),
  )
  try {
    if (daemon === tidb || daemon === api)
      await world.remote.run(host, getCommand(kind, daemon.readyUrl(host, topology)))
    for (const target of daemon === prometheus ? await unscraped(world, host, topology, reached) : [])
      found.refuse(host.address, `Prometheus does not scrape ${target}`)
  } catch (error) {
    found.refuse(host.address, `${title} is not ready: ${messageOf(error).replace(`${host.address}: `, '')}`)
  }
  return state
}

async function status(input: StatusInput): Promise<ServiceStatus[]> {
  const { topology } = input.folder
  for (const { host, facts } of input.hosts)
    for (const { title } of daemons.filter(daemon => has(facts, daemon) && !daemon.runsOn(host, topology)))
      input.found.warn(host.address, `it has ${title}, but not in the topology: run \`karst cluster deploy\``)
  const wanted = daemons.flatMap(daemon =>
    topology.hosts.flatMap(host => (daemon.runsOn(host, topology) ? { daemon, host } : [])),
  )
  return await forAll(wanted, async ({ daemon, host: { address } }) => {
    const one = input.hosts.find(({ host }) => host.address === address)
    return { address, service: daemon.kind, state: one === undefined ? 'unknown' : await statusOf(input, daemon, one) }
  })
}

const units = names.map(name => unitPathOf(name)).join(' ')
const configs = [tidbPaths.config, apiAccessPath, prometheusConfigPath].join(' ')

/** It looks for every daemon on every host, so that one which has left the topology is found too. */
const probe =
  (): string => `for name in ${names.join(' ')}; do echo addon $name.service $(systemctl is-active $name); done
sha256sum ${names.map(name => `/etc/${name}/*`).join(' ')} ${tidbPaths.admin} ${units} | each hash
for file in ${configs} ${units}; do [ -e $file ] && echo "text $file $(base64 -w 0 $file)"; done
[ -e ${tidbPaths.program} ] && each tidb-origin < ${tidbPaths.origin}`

export const daemonsExtension: Extension = { probe, plan, status }
