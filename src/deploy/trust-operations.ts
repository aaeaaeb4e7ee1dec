/** `karst cluster withdraw` and `replace-ca`. Neither needs a healthy cluster, and both continue when they are run again. */
import { hasImpact } from '../meta/problems.js'
import { checkClock, checkOwner, checkSerial, checkUnknownHosts, Findings } from './checks.js'
import type { StepContext } from './executor.js'
import { isOwnName } from './migrations/shared-name.js'
import { sharedNameProblems } from './migrations/shared-name-steps.js'
import { tlsProblem } from './plan-deploy.js'
import { tidbCallers } from './render.js'
import { carryOut, checkSkipped, refused, rollingInput, type Session } from './session.js'
import { mustState } from './state.js'
import { hostsWith, type Host } from './topology.js'
import { hasReached } from './trust.js'
import { clusterTask, publish, reissue, skippedWarning, withdrawPending } from './trust-steps.js'

/** One pass over the hosts: first karst's own files, and then those of TiDB, Prometheus and the exporters. */
interface Round {
  readonly text: string
  /** Changes the folder. */
  readonly prepare?: () => Promise<void> | void
  readonly run: (context: StepContext, hosts: readonly Host[]) => Promise<void>
}

function checkTls({ folder }: Session): void {
  const state = folder.state ?? mustState(folder.path)
  const problems = state.tls ? tlsProblem(folder.topology, state) : ['the cluster has no TLS']
  if (problems.length > 0) throw refused(problems)
}

/** Shows all rounds as one plan. Each surveys the hosts anew, because its steps follow from what the previous one has done. */
async function runRounds(
  session: Session,
  skipped: readonly string[],
  rounds: readonly Round[],
  check: (found: Findings) => void,
): Promise<boolean> {
  const { folder } = session
  checkSkipped(folder, skipped)
  const later = rounds.slice(1).map(({ text }) => `cluster: ${text}`)
  for (const [at, { text, prepare = () => {}, run }] of rounds.entries()) {
    const { state, survey, credentials } = await rollingInput(session, skipped)
    const found = new Findings()
    const hosts = survey.hosts.map(({ host }) => host)
    checkSerial(found, state, survey)
    checkUnknownHosts(found, state.hosts, survey)
    for (const one of survey.hosts) {
      checkOwner(found, one, credentials)
      checkClock(found, one)
    }
    for (const { address } of state.hosts)
      if (!folder.topology.hosts.some(host => host.address === address))
        found.refuse(address, 'it is deployed, but not in the topology: run `karst cluster deploy`, or undo the edit')
    check(found)
    const stages = [[clusterTask(text, context => run(context, hosts))]]
    const approve: Session['approve'] = (lines, warnings) =>
      at === 0 ? session.approve([...lines, ...later], warnings) : Promise.resolve(true)
    const plan = { problems: found.problems, warnings: found.warnings, state, stages }
    const course = { request: { command: 'renew-certificates' }, prepare, awaitsHealth: false } as const
    if (!(await carryOut({ ...session, approve }, plan, survey, course))) return false
  }
  return true
}

/** What a withdrawal means for TiDB and TiCDC, which check only common names. */
function nameCheckWarnings(
  { topology, credentials, certificates }: Session['folder'],
  names: readonly string[],
): string[] {
  const callers = tidbCallers(topology, credentials)
  const restarts = names.some(name => callers.includes(name)) ? hostsWith(topology, 'tidb').length : 0
  const replaced = certificates.trust.caPhase === null ? 'has finished' : 'has finished, and has then run once more'
  const excluded = names.filter(name => name !== 'tidb' && topology.clients.admin.includes(name))
  const admins = names.filter(name => topology.clients.admin.includes(name) || /^(node-|tidb@|monitor@)/.test(name))
  return [
    restarts === 1 &&
      'SQL is unavailable while its only TiDB restarts, to drop the withdrawn names from its status port',
    restarts > 1 && 'TiDB restarts, one server at a time, to drop the withdrawn names from its status port',
    excluded.length > 0 &&
      `TiDB's status port also refuses the new certificate of ${excluded.join(', ')} until \`karst cluster replace-ca\` ${replaced}`,
    admins.length > 0 &&
      'a TiDB that you run by hand accepts the old certificates until you restart it with the new tidb/tidb.toml, and TiCDC until ' +
        `you restart it without ${admins.join(', ')} in --cert-allowed-cn. If TiCDC needs such a name, replace the CA`,
  ].filter(text => text !== false)
}

/** TiDB does not start while PD or a region has no leader. */
const canTidbStart = ({ world }: Session): Promise<boolean> =>
  world.cluster.health().then(
    ({ members, details }) => members.some(one => one.isLeader) && !details.some(one => hasImpact(one, 'leaderless')),
    () => false,
  )

/**
 * Withdraws every certificate that these clients or hosts have. Those that are in the topology get new ones.
 * @param targets  names of clients, and addresses of hosts
 */
export async function withdraw(
  session: Session,
  targets: readonly string[],
  skipped: readonly string[],
): Promise<boolean> {
  checkTls(session)
  const { folder } = session
  const { certificates } = folder
  const { wanted, leftOver, trust } = certificates
  const gone = [...leftOver.map(one => one.commonName), ...Object.keys({ ...trust.withdrawn, ...trust.pending })]
  const namesOf = (target: string): string[] => [
    ...wanted.filter(({ address, name }) => (address ?? name) === target).map(one => one.commonName),
    ...gone.filter(name => name === target && isOwnName(name)),
  ]
  const unknown = targets.filter(target => namesOf(target).length === 0)
  if (unknown.length > 0) {
    const clients = wanted.flatMap(({ address, name }) => (address === undefined ? name : []))
    throw refused([
      `there is no certificate of ${unknown.join(', ')}: name a host's address, or one of ${clients.join(', ')}`,
    ])
  }
  const names = [...new Set(targets.flatMap(namesOf))]
  const needsNew = wanted.some(one => names.includes(one.commonName))
  const addresses = wanted.flatMap(one => (names.includes(one.commonName) ? (one.address ?? []) : []))
  const prepare = async (): Promise<void> => {
    certificates.beginWithdrawal(names)
    await folder.issue()
  }
  const refusing: Round = {
    text: `withdraw the certificates of ${names.join(', ')}, and close their connections`,
    run: (context, hosts) => withdrawPending(context, folder, hosts),
  }
  // TiDB and Prometheus need their new certificates before karst refuses the old ones.
  const replacing: Round = {
    text: 'install the new certificates',
    prepare,
    run: (context, hosts) => publish(context, folder, hosts),
  }
  // That round restarts TiDB, so in an outage it would halt with nothing withdrawn.
  const replacesFirst = addresses.some(one => !skipped.includes(one)) && (await canTidbStart(session))
  const rounds = replacesFirst ? [replacing, refusing] : [{ ...refusing, prepare }]
  return await runRounds(session, skipped, rounds, found => {
    if (addresses.length > 0) found.problems.push(...sharedNameProblems(folder))
    if (needsNew && trust.caPhase === null && !certificates.hasCaKey)
      found.problems.push(
        'the CA cannot sign a new certificate: put tls/ca-key.pem back, or run `karst cluster replace-ca`',
      )
    found.warnings.push(...skipped.map(skippedWarning))
    found.warnings.push(...nameCheckWarnings(folder, names))
  })
}

/** Makes the hosts trust a new CA beside the old one, and issues the clients' certificates with it. The old CA's key is not needed. */
export async function beginNewCa(session: Session, skipped: readonly string[]): Promise<boolean> {
  checkTls(session)
  const { folder } = session
  const { certificates } = folder
  if (hasReached(certificates.trust, 'switching'))
    throw refused(['the hosts are already moving to a new CA: run `karst cluster replace-ca --finish`'])
  const round: Round = {
    text: "trust a new CA beside the old one, and issue the clients' certificates with it",
    prepare: async () => {
      await certificates.beginNewCa()
      await folder.issue()
    },
    run: async (context, hosts) => {
      await publish(context, folder, hosts)
      certificates.update({ caPhase: 'waiting' })
      await reissue(context, folder, hosts)
    },
  }
  return await runRounds(session, skipped, [round], found => {
    for (const address of skipped)
      found.warn(address, 'it is skipped, and refuses the new certificates until `karst cluster deploy` reaches it')
  })
}

/** Gives the hosts certificates of the new CA, and then drops the old one. */
export async function finishNewCa(session: Session, skipped: readonly string[]): Promise<boolean> {
  checkTls(session)
  const { folder } = session
  const { certificates } = folder
  const { trust } = certificates
  if (!hasReached(trust, 'waiting'))
    throw refused(['no new CA waits to take over: `karst cluster replace-ca` begins a change'])
  const run: Round['run'] = (context, hosts) => reissue(context, folder, hosts)
  const rounds: Round[] = [
    { text: 'confirm that every host trusts the new CA', run },
    {
      text: "replace the hosts' certificates with those of the new CA",
      prepare: async () => {
        certificates.update({ caPhase: 'switching' })
        await folder.issue()
      },
      run,
    },
    {
      text: 'stop trusting the old CA, and close the connections of its certificates',
      prepare: () => certificates.dropOldCa(),
      run,
    },
  ]
  const left = rounds.slice(hasReached(trust, 'dropping') ? 2 : hasReached(trust, 'switching') ? 1 : 0)
  const isDone = await runRounds(session, skipped, left, found => {
    found.warnings.push(
      'a client is locked out unless it has the new ca.pem, and has connected with its new certificate',
    )
    for (const address of skipped)
      found.warn(address, 'it is skipped, and is locked out until `karst cluster deploy` reaches it')
  })
  if (isDone) certificates.endNewCa()
  return isDone
}
