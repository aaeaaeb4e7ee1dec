import type { Command } from 'commander'
import { addressOf, memberAt } from '../../client/pd-leader.js'
import { majorityOf, pdVotersOf } from '../../common/quorum.js'
import { problemRowOf, schedulingPaused, type KnownProblem, type Problem } from '../../meta/problems.js'
import { PdUnavailableError } from '../../pd/api.js'
import { nodeStatuses } from '../../pd/core/stores/node-status.js'
import { Nodes } from '../../pd/core/stores/nodes.js'
import type { Connection } from '../../client/connect/connection.js'
import { exitCodes } from '../../runtime/process/command-error.js'
import { attemptOf, type CallFailure, type NodeRef } from '../../transport/api.js'
import type { ClusterHealth, GcStatus, Member, StoreMeta } from '../../wire/messages.js'
import type { SchedulingStatus } from '../../wire/schedule-messages.js'
import { timeLeftMs } from '../time-limit.js'
import { onCluster } from './ctl-cluster.js'
import { keptLogRows } from '../../health/kept-logs.js'
import { laggingReplicas } from '../../health/lagging-replicas.js'
import { problemLines } from '../../health/problem-lines.js'
import { repairProgress, repairText, type RepairProgress } from '../../health/repair-progress.js'
import { silentStores } from '../../health/silent-stores.js'
import { tlsCause } from '../../transport/tls/tls-errors.js'
import { noMemberError } from './no-member.js'
import { printAdvice, printJson, printLine, printTable } from '../output.js'

const requestMsMax = 1_500

interface MemberView extends Member {
  readonly answers: boolean
  /** Whether the member knows a leader. False if it did not respond. */
  readonly knowsLeader: boolean
}

export function addStatus(ctl: Command): void {
  ctl
    .command('status')
    .description('check the health of PD, stores and regions; lists problems and exits with 1 if there are any')
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const members = await pollMembers(connection, options.pd)
        const known = await fromPd(connection)
        const stores = known === undefined ? [] : known.stores.filter(store => store.state !== 'tombstone')
        const failures = new Map<number, CallFailure>()
        const silent = await silentStores(connection, stores, failures)
        const problems = [
          ...memberProblems(members, known !== undefined),
          ...storeProblems(silent, failures),
          ...(known?.scheduling.isPaused ? [schedulingPaused] : []),
          ...(await laggingReplicas(
            connection,
            stores.filter(store => !silent.includes(store) && !hasBadDisk(known?.health, store)),
            timeLeftMs,
          )),
          ...(known?.health.problems ?? []),
        ]
        const nodes = new Nodes(stores, { hostParents: known?.scheduling.hostParents })
        const view = {
          isWell: problems.length === 0,
          clusterId: connection.pd.clusterId.toString(),
          members,
          stores: stores.length,
          storesWithoutAnswer: silent.map(store => store.storeId),
          health: known?.health ?? null,
          pdLeader: members.find(member => member.isLeader)?.name ?? null,
          regions: known?.health.regions ?? null,
          regionsWithoutLeader: known?.health.withoutLeader ?? null,
          repair: repairProgress(known?.scheduling.stores ?? []),
          gc: gcView(known?.gc),
          scheduling: schedulingView(known?.scheduling),
          problems,
          problemCount:
            problems.length + (known === undefined ? 0 : known.health.problemCount - known.health.problems.length),
          nodes: nodes.all.length,
          nodesInMaintenance: known === undefined ? null : namesInMaintenance(nodes, known.scheduling),
          warnings: known === undefined ? [] : nodeWarnings(nodes),
        }
        if (options.json) printJson(view)
        else print(view, nodes, new Set(view.storesWithoutAnswer), known?.scheduling.stores ?? [])
        if (!view.isWell) process.exitCode = exitCodes.failed
      })
    })
}

/**
 * Asks each member directly, because a responsive leader does not show that the others are up.
 * @throws PdUnavailableError if none responds, or UnsupportedError if one of them is too old
 */
async function pollMembers(connection: Connection, addresses: readonly string[]): Promise<readonly MemberView[]> {
  const polled = new Map<string, Promise<readonly Member[] | undefined>>()
  const failures = new Map<string, CallFailure>()
  const poll = (address: string, node?: NodeRef): Promise<readonly Member[] | undefined> => {
    const key = `${address} ${node?.nodeId ?? 'any'}`
    const known =
      polled.get(key) ??
      connection
        .channel(address, node)
        .call('GetMembers', {}, attemptOf(requestMsMax))
        .then(response => {
          if (!response.answered) failures.set(address, response.failure)
          return response.answered && response.result.ok ? response.result.value.members : undefined
        })
    polled.set(key, known)
    return known
  }
  const lists = (await Promise.all(addresses.map(address => poll(address)))).filter(list => list !== undefined)
  // Prefer the list of a member that knows a leader, because it is more likely to be current.
  const members = lists.find(list => list.some(member => member.isLeader)) ?? lists[0]
  if (members === undefined) throw noMemberError(`GetMembers: no response from ${addresses.join(', ')}`, failures)
  return await Promise.all(
    members.map(async member => {
      // A single member may not know its own address, so use the addresses that were given.
      const urls =
        member.clientUrls.length > 0 ? member.clientUrls.map(addressOf) : members.length === 1 ? addresses : []
      const responses = (await Promise.all(urls.map(url => poll(url, memberAt(members, url))))).filter(
        list => list !== undefined,
      )
      return {
        ...member,
        answers: responses.length > 0,
        knowsLeader: responses.some(list => list.some(one => one.isLeader)),
      }
    }),
  )
}

interface PdView {
  readonly stores: readonly StoreMeta[]
  readonly health: ClusterHealth
  readonly gc: GcStatus
  readonly scheduling: SchedulingStatus
}

/** What only a PD leader with a quorum can report; undefined when there is none. */
async function fromPd({ pd }: Connection): Promise<PdView | undefined> {
  try {
    const [stores, health, gc, scheduling] = await Promise.all([
      pd.getStores(),
      pd.getHealth(),
      pd.getGcStatus(),
      pd.getScheduling(),
    ])
    return { stores, health, gc, scheduling }
  } catch (error) {
    if (error instanceof PdUnavailableError && error.refusal !== 'WrongSecret') return undefined
    throw error
  }
}

export function memberProblems(members: readonly MemberView[], hasLeader: boolean): readonly Problem[] {
  const problems: KnownProblem<number | string>[] = []
  for (const { name, answers, knowsLeader } of members) {
    if (!answers)
      problems.push({ kind: 'pd-member-down', subject: name, member: name, text: `PD member ${name} does not respond` })
    else if (!knowsLeader)
      problems.push({
        kind: 'pd-member-leaderless',
        subject: name,
        member: name,
        text: `PD member ${name} knows no leader`,
      })
  }
  const voters = pdVotersOf(members)
  const up = voters.filter(member => member.answers).length
  const needed = majorityOf(voters.length)
  if (up < needed) {
    const text = `PD has no quorum: ${up} of ${voters.length} members respond, ${needed} are needed`
    problems.push({ kind: 'pd-without-quorum', subject: 0, text })
  }
  const text = 'PD has no leader that serves requests, so the state of stores and regions is unknown'
  if (!hasLeader) problems.push({ kind: 'pd-without-leader', subject: 0, text })
  return problems
}

const storeProblems = (
  silent: readonly StoreMeta[],
  failures: ReadonlyMap<number, CallFailure>,
): readonly KnownProblem[] =>
  silent.map(({ storeId, address }) => ({
    kind: 'store-no-answer',
    subject: storeId,
    storeIds: [storeId],
    text: `store ${storeId} does not respond at ${address}${causeOf(failures.get(storeId))}`,
  }))

const causeOf = (failure: CallFailure | undefined): string =>
  failure?.refusal === 'TooOld' ? ` (${failure.reason})` : tlsCause([failure])

const hasBadDisk = (health: ClusterHealth | undefined, { storeId }: StoreMeta): boolean =>
  health?.problems.some(({ kind, subject }) => subject === storeId && problemRowOf(kind).explainsLag) === true

/** A cluster without stores gets only a warning, so that a script can wait for PD with this command before it starts them. */
const nodeWarnings = ({ warning }: Nodes): readonly KnownProblem[] =>
  warning === undefined ? [] : [{ kind: 'too-few-nodes', subject: 0, text: warning }]

const namesInMaintenance = ({ all }: Nodes, scheduling: SchedulingStatus): string[] =>
  nodeStatuses(all, scheduling, []).flatMap(({ name, state }) => (state === 'maintenance' ? name : []))

interface SchedulingView {
  readonly isPaused: boolean
  readonly pausedSchedulers: readonly string[]
}

const schedulingView = (status: SchedulingStatus | undefined): SchedulingView | null =>
  status === undefined
    ? null
    : {
        isPaused: status.isPaused,
        pausedSchedulers: status.schedulers.filter(one => one.isPaused).map(one => one.name),
      }

function schedulingRows(view: SchedulingView | null): readonly string[][] {
  if (view === null || (!view.isPaused && view.pausedSchedulers.length === 0)) return []
  return [['scheduling', `paused: ${view.isPaused ? 'all' : view.pausedSchedulers.join(', ')}`]]
}

interface GcView {
  readonly safePoint: string
  readonly heldBy: string | null
  readonly unlimitedHolds: readonly { readonly owner: string; readonly ts: string; readonly unmovedMs: number }[]
}

const gcView = (status: GcStatus | undefined): GcView | null =>
  status === undefined
    ? null
    : {
        safePoint: String(status.safePoint),
        heldBy: status.heldBy === '' ? null : status.heldBy,
        unlimitedHolds: status.barriers.flatMap(({ owner, ts, unmovedMs }) =>
          unmovedMs === undefined ? [] : { owner, ts: String(ts), unmovedMs },
        ),
      }

/** Without stores there is nothing to collect, so what holds GC back does not matter. */
const gcRows = (view: GcView | null, { all }: Nodes): readonly string[][] =>
  view === null
    ? []
    : [
        ...(view.heldBy === null || all.length === 0 ? [] : [['GC', `held by ${view.heldBy}`]]),
        ...view.unlimitedHolds.map(({ owner, ts, unmovedMs }) => [
          'GC hold',
          `${owner} at ${ts}, unlimited, not moved for ${Math.round(unmovedMs / 1_000)} s`,
        ]),
      ]

interface View {
  readonly clusterId: string
  readonly members: readonly MemberView[]
  readonly health: ClusterHealth | null
  readonly repair: RepairProgress | null
  readonly gc: GcView | null
  readonly scheduling: SchedulingView | null
  /** Null if PD has no leader. */
  readonly nodesInMaintenance: readonly string[] | null
  readonly problems: readonly Problem[]
  readonly problemCount: number
  /** Risks that do not make the cluster unhealthy. */
  readonly warnings: readonly Problem[]
}

function storeRows({ all, hasIds }: Nodes, silent: ReadonlySet<number>): readonly string[][] {
  const text = (stores: readonly StoreMeta[]): string =>
    stores.map(store => `${store.storeId} ${stateText(store, silent)}`).join(', ')
  if (!hasIds) return [['stores', text(all.flatMap(node => node.stores))]]
  return all.map(({ name, stores }) => [`node ${name}`, `stores ${text(stores)}`])
}

function print(view: View, nodes: Nodes, silent: ReadonlySet<number>, stores: SchedulingStatus['stores']): void {
  const { members, health, problems, warnings } = view
  const leader = members.find(member => member.isLeader)?.name ?? 'none'
  printTable(
    ['cluster', view.clusterId],
    [
      ['PD', `${members.length} ${members.length === 1 ? 'member' : 'members'}, leader ${leader}`],
      ...(nodes.all.length > 0 ? storeRows(nodes, silent) : [['stores', health === null ? 'not known' : 'none']]),
      ...(view.nodesInMaintenance?.length ? [['maintenance', view.nodesInMaintenance.join(', ')]] : []),
      ['regions', health === null ? 'not known' : regionsText(health)],
      ...(view.repair === null ? [] : [['repair', repairText(view.repair)]]),
      ...keptLogRows(health?.stores.filter(({ storeId }) => !silent.has(storeId)) ?? []),
      ...schedulingRows(view.scheduling),
      ...gcRows(view.gc, nodes),
    ],
  )
  if (problems.length + warnings.length === 0) return
  printLine('')
  for (const { text } of warnings) printAdvice(`warning: ${text}`)
  const stopped = new Map(stores.filter(one => silent.has(one.storeId)).map(one => [one.storeId, one.regions]))
  for (const line of problemLines(view, stopped)) printAdvice(`! ${line}`)
}

export const stateText = (store: StoreMeta, silent: ReadonlySet<number>): string =>
  `${store.state}${silent.has(store.storeId) ? ' (no response)' : ''}`

function regionsText(health: ClusterHealth): string {
  const counts: readonly (readonly [number, string])[] = [
    [health.withoutLeader, 'without a leader'],
    [health.withMissingReplicas, 'with too few replicas'],
    [health.withDownReplicas, 'with a down replica'],
    [health.withPendingReplicas, 'with a lagging replica'],
    [health.withExtraReplicas, 'with too many replicas'],
  ]
  return [
    String(health.regions),
    ...counts.filter(([count]) => count > 0).map(([count, text]) => `${count} ${text}`),
  ].join(', ')
}
