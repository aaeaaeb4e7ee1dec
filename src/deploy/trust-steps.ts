/**
 * The steps that change whom the hosts trust, and their part in `deploy`, `upgrade` and `status`.
 *
 * Nothing here restarts a service. Each change first makes the hosts accept what is new, then replaces certificates, and only then
 * refuses what is old. Between the three it waits until every running process reports the new files, so hosts never refuse each other.
 */
import { tlsFilesChecksum } from '../security/access-list.js'
import { certificatesIn } from './certificates.js'
import { clockOffsetMsMax, sha256Of } from './checks.js'
import { forAll, type StepContext } from './executor.js'
import type { Extension, ExtensionInput } from './extension.js'
import type { ClusterFolder } from './folder.js'
import { addonCertificates, hostPaths } from './layout.js'
import { runningOf } from './plan-rolling.js'
import { parseFacts, probeScript } from './probe.js'
import { certificateFiles, certificateOf } from './render.js'
import type { State } from './state.js'
import { serviceNames, type Surveyed, type Task } from './steps.js'
import type { Host } from './topology.js'

/** A node reports its files only through its running stores. Each process polls them once a second. */
const unreportedReloadMs = 3_000

export const clusterTask = (text: string, run: Task['run']): Task => ({
  kind: 'task',
  host: { address: 'cluster' },
  text,
  run,
})

/** Gives the hosts the folder's CA file, certificates and access list, and waits until their running services use them. */
export async function publish(context: StepContext, folder: ClusterFolder, hosts: readonly Host[]): Promise<void> {
  const [{ world }, { credentials }] = [context, folder]
  const look = async (host: Host): Promise<Surveyed> => {
    const sentMs = world.nowMs()
    const output = await world.remote.run(host, probeScript(host.address, [], []))
    return { host, facts: parseFacts(output, [], sentMs, world.nowMs()) }
  }
  const deployed = (await forAll(hosts, look)).filter(
    ({ facts }) => facts.hashes.has(hostPaths.secret) && facts.version !== '',
  )
  // A host whose clock is behind would find a new certificate not valid yet.
  await world.sleep(
    Math.min(2 * clockOffsetMsMax, Math.max(0, ...deployed.map(({ facts }) => -facts.clockOffsetMs.min))),
  )
  await forAll(deployed, async ({ host, facts }) => {
    const files = certificateFiles(host.address, credentials).filter(
      ({ path, text }) => facts.hashes.get(path) !== sha256Of(text),
    )
    if (files.length > 0) await context.configure(host, files)
  })
  let isUnreported = false
  const services = deployed.flatMap(one => runningOf(one).map(service => ({ address: one.host.address, service })))
  await forAll(services, ({ address, service }) =>
    context.until(`${address}: ${serviceNames[service]} does not use the new TLS files`, async () => {
      const chain = certificatesIn(credentials.pem(certificateOf(address)))
      const wanted = tlsFilesChecksum([...certificatesIn(credentials.pem('ca')), ...chain], credentials.access ?? '')
      const page = await world.cluster.metrics(address, service)
      const reported = [...page.matchAll(/^karst_tls_files_checksum\S* (\S+)/gm)].map(([, value]) => Number(value))
      isUnreported ||= reported.length === 0
      const isShown = (await world.cluster.fingerprint(address, service)) === chain[0]?.fingerprint256
      return isShown && reported.every(one => one === wanted) ? [] : ['look for security.reload-failed in its log']
    }),
  )
  if (isUnreported) await world.sleep(unreportedReloadMs)
}

/** Issues what is due, and publishes it. */
export async function reissue(context: StepContext, folder: ClusterFolder, hosts: readonly Host[]): Promise<void> {
  await folder.issue()
  folder.writeClientFiles()
  await publish(context, folder, hosts)
}

/** Carries out the pending withdrawals. */
export async function withdrawPending(
  context: StepContext,
  folder: ClusterFolder,
  hosts: readonly Host[],
): Promise<void> {
  const { certificates } = folder
  await reissue(context, folder, hosts)
  const { withdrawn, pending } = certificates.trust
  certificates.update({ withdrawn: { ...withdrawn, ...pending } })
  await publish(context, folder, hosts)
  certificates.retire()
  certificates.update({ pending: {} })
}

export const skippedWarning = (address: string): string =>
  `${address}: it is skipped, and accepts the withdrawn certificates until \`karst cluster deploy\` reaches it`

/** What a removed host keeps, besides the certificates that are withdrawn. */
function warnOfRemovals({ folder: { state, topology }, found }: ExtensionInput): void {
  for (const { address } of state?.hosts ?? []) {
    if (topology.hosts.some(host => host.address === address)) continue
    if (!topology.tls)
      found.warn(address, 'it keeps the cluster secret, which without TLS makes it an administrator: erase it')
    const holds = [
      ...(topology.hosts.some(({ settings }) => Object.keys(settings.node).some(key => key.includes('.master-key.')))
        ? ['the master key']
        : []),
      ...(topology.backup === undefined || topology.backupKey === undefined ? [] : ['the key of the backups']),
      ...(topology.backup?.s3Keys === undefined ? [] : ["the backup's S3 keys"]),
    ]
    if (holds.length > 0) found.warn(address, `it may keep ${holds.join(' and ')}: erase the host, or replace them`)
  }
}

/**
 * The names of hosts and addons that a deployment has removed, but not withdrawn, as when it has halted. The access list admits these names
 * by their beginning, so they stay administrators until they are withdrawn.
 */
function removedNames({ certificates }: ClusterFolder, state: State): string[] {
  const deployed = [
    ...state.hosts.map(({ address }) => certificateOf(address)),
    ...addonCertificates(state).map(({ name }) => name),
  ]
  return certificates.leftOver
    .filter(({ name, commonName }) => /^node-|@/.test(commonName) && !deployed.includes(name))
    .map(one => one.commonName)
}

/** A reinstalled host gets the certificates that its address had. */
function warnOfReuse({ folder: { state }, survey, found }: ExtensionInput): void {
  for (const { host, facts } of state?.isFounded ? survey.hosts : []) {
    if (!facts.hashes.has(hostPaths.cert) && state?.hosts.some(({ address }) => address === host.address))
      found.warn(
        host.address,
        `it gets the keys that this address had. If an old disk may still have them, run \`karst cluster withdraw ${host.address}\` next`,
      )
  }
}

function planWithdrawals(input: ExtensionInput): Task[] {
  const { command, folder, state, survey, found } = input
  const { certificates } = folder
  const hosts = survey.hosts.map(({ host }) => host)
  const skipped = state.hosts.filter(({ address }) => !hosts.some(host => host.address === address))
  // Only `deploy` has confirmed that the topology's edits are wanted.
  const leftOver = command === 'deploy' ? certificates.leftOver.map(one => one.commonName) : removedNames(folder, state)
  const names = [...new Set([...leftOver, ...Object.keys(certificates.trust.pending)])]
  if (names.length === 0) return []
  found.warnings.push(...skipped.map(({ address }) => skippedWarning(address)))
  return [
    clusterTask(`withdraw the certificates of ${names.join(', ')}`, context => {
      certificates.beginWithdrawal(leftOver)
      return withdrawPending(context, folder, hosts)
    }),
  ]
}

export const trustExtension: Extension = {
  plan: input => {
    const { command, folder, survey, found } = input
    if (command === 'deploy') warnOfRemovals(input)
    if (!folder.topology.tls || (command !== 'deploy' && command !== 'upgrade')) return {}
    const { certificates } = folder
    if (certificates.trust.caPhase === 'waiting' && !certificates.hasCaKey) {
      for (const { host } of survey.hosts.filter(({ facts }) => !facts.hashes.has(hostPaths.cert)))
        found.warn(host.address, 'its certificate is from the new CA, so only clients with the new ca.pem can reach it')
    }
    if (command === 'deploy') warnOfReuse(input)
    return { after: planWithdrawals(input).map(task => [task]) }
  },
  status: ({ folder, state, found }) => {
    const { topology, certificates } = folder
    if (!topology.tls) return Promise.resolve([])
    const { caPhase, pending } = certificates.trust
    const names = Object.keys(pending)
    if (names.length > 0)
      found.problems.push(`the withdrawal of ${names.join(', ')} is unfinished: run the command again`)
    const removed = removedNames(folder, state).filter(name => !names.includes(name))
    if (removed.length > 0)
      found.warnings.push(
        `the certificates of ${removed.join(', ')} are not withdrawn yet: run \`karst cluster deploy\``,
      )
    if (caPhase === 'waiting')
      found.warnings.push(
        'the old CA is still trusted. When all clients have the new files, run `karst cluster replace-ca --finish`',
      )
    else if (caPhase !== null)
      found.problems.push(
        `the change of the CA is unfinished: run \`karst cluster replace-ca${caPhase === 'trusting' ? '' : ' --finish'}\``,
      )
    return Promise.resolve([])
  },
}
