import type { Command } from 'commander'
import { addressOf, memberAt } from '../../client/pd-leader.js'
import type { PdClient } from '../../pd/api.js'
import { priorityMax, priorityMin } from '../../pd/core/records.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { type CallFailure, attemptOf } from '../../transport/api.js'
import { noMemberError } from './no-member.js'
import type { Member } from '../../wire/messages.js'
import { onCluster } from './ctl-cluster.js'
import { printJson, printLine, printTable } from '../output.js'

const requestMsMax = 1_000

const replaceHelp = `
Use this when a member has lost its data directory or its machine. The remaining members must have a leader.
  1. Run: karst ctl member replace pd-2 --pd ADDRESSES-OF-THE-OTHERS
  2. Start pd-2 with an empty --data-dir and its usual flags (the same --name and --initial-cluster, or --join CLIENT-URLS).
The new member gets a new id. It catches up as a learner and then becomes a voter.`

interface Seen {
  readonly member: Member
  /** Whether the member responded to this command. */
  readonly answers: boolean
}

export function addMembers(ctl: Command): void {
  const member = ctl
    .command('member')
    .description('list PD members and whether they respond')
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async (connection, options) => {
        printMembers(await pollMembers(connection, options.pd), options.json === true)
      })
    })
  addChanges(member)
  addPriority(member)
  member
    .command('replace <name>')
    .description('replace a lost member with an empty one of the same name')
    .option('--peer-urls <urls>', "peer URLs of the new member, if they differ from the old member's")
    .addHelpText('after', replaceHelp)
    .action(async (name: string, _options: unknown, command: Command) => {
      const { peerUrls } = command.opts<{ peerUrls?: string }>()
      await onCluster(command, async ({ pd }, options) => {
        const memberId = await pd.replaceMember(name, peerUrls === undefined ? [] : peerUrls.split(','))
        if (options.json) printJson({ ok: true, name, memberId })
        else
          printLine(`${name} is removed and member ${memberId} will replace it: start ${name} with an empty --data-dir`)
      })
    })
}

function addChanges(member: Command): void {
  const add = (
    usage: string,
    about: string,
    run: (pd: PdClient, name: string) => Promise<number>,
    done: string,
  ): void => {
    member
      .command(usage)
      .description(about)
      .action(async (name: string, _options: unknown, command: Command) => {
        await onCluster(command, async ({ pd }, options) => {
          const memberId = await run(pd, name)
          const voters = (await pd.getMembers()).filter(one => one.role === 'voter').map(one => one.name)
          if (options.json) printJson({ ok: true, name, memberId, voters })
          else printLine(`${name} ${done}. Voters: ${voters.join(', ')}`)
        })
      })
  }
  add(
    'add <name>',
    'register a new member; `karst pd --join` does this automatically',
    (pd, name) => pd.addMember(name),
    'is registered: start it with --join and an empty --data-dir',
  )
  add(
    'remove <name>',
    'remove a member permanently, unless PD would lose quorum; a leader transfers leadership first',
    (pd, name) => withMember(pd, name, id => pd.removeMember(id)),
    'is removed and will exit in a few seconds',
  )
  add(
    'transfer-leader <name>',
    'make this member the ' + 'PD leader',
    (pd, name) => withMember(pd, name, id => pd.transferPdLeader(id)),
    'leads PD',
  )
}

function addPriority(member: Command): void {
  member
    .command('leader-priority <name> <priority>')
    .alias('leader_priority')
    .description("set a member's priority (default 0); the available member with the highest one leads PD")
    .action(async (name: string, text: string, _options: unknown, command: Command) => {
      const priority = /^-?\d+$/.test(text) ? Number(text) : NaN
      if (!(priority >= priorityMin && priority <= priorityMax)) {
        command.error(`error: the priority must be a whole number from ${priorityMin} to ${priorityMax}, not ${text}`)
      }
      await onCluster(command, async ({ pd }, options) => {
        const memberId = await withMember(pd, name, id => pd.setLeaderPriority(id, priority))
        if (options.json) printJson({ ok: true, name, memberId, priority })
        else printLine(`${name} has the leader priority ${priority}`)
      })
    })
}

/** @returns the member's id @throws CommandError NotFound */
async function withMember(pd: PdClient, name: string, run: (memberId: number) => Promise<void>): Promise<number> {
  const members = await pd.getMembers()
  const found = members.find(member => member.name === name)
  if (found === undefined)
    throw new CommandError('NotFound', `PD has no member ${name}; it has ${members.map(one => one.name).join(', ')}`)
  await run(found.memberId)
  return found.memberId
}

/** Gets the member list from every reachable member. Works without a PD leader. @throws PdUnavailableError if none responds */
async function pollMembers(connection: Connection, addresses: readonly string[]): Promise<readonly Seen[]> {
  const polled = new Map<string, readonly Member[] | undefined>()
  const failures = new Map<string, CallFailure>()
  for (let left = addresses.map(addressOf); left.length > 0;) {
    const responses = await Promise.all(
      left.map(async address => {
        const response = await connection.channel(address).call('GetMembers', {}, attemptOf(requestMsMax))
        if (!response.answered) failures.set(address, response.failure)
        return response.answered && response.result.ok ? response.result.value.members : undefined
      }),
    )
    left.forEach((address, at) => polled.set(address, responses[at]))
    const named = responses.flatMap(members => members ?? []).flatMap(member => member.clientUrls.map(addressOf))
    left = [...new Set(named)].filter(address => !polled.has(address))
  }
  const views = [...polled.values()].filter(members => members !== undefined)
  if (views.length === 0) throw noMemberError(`no PD member responds at ${addresses.join(', ')}`, failures)
  // Prefer the leader's own list, then the list of a member that knows a leader.
  const ofLeader = [...polled].find(([at, members]) =>
    members?.some(one => one.isLeader && one.clientUrls.map(addressOf).includes(at)),
  )
  const best = ofLeader?.[1] ?? views.find(members => members.some(member => member.isLeader)) ?? views[0]!
  // Another member may have responded at a member's address.
  const responds = async (address: string): Promise<boolean> =>
    polled.get(address) !== undefined &&
    (await connection.channel(address, memberAt(best, address)).call('GetMembers', {}, attemptOf(requestMsMax)))
      .answered
  return await Promise.all(
    best.map(async member => ({
      member,
      answers: (await Promise.all(member.clientUrls.map(addressOf).map(responds))).includes(true),
    })),
  )
}

function printMembers(seen: readonly Seen[], isJson: boolean): void {
  // An unresponsive member is not shown as leader, because the other members' view of it may be stale.
  const leads = ({ member, answers }: Seen): boolean => member.isLeader && answers
  if (isJson) {
    printJson({ members: seen.map(one => ({ ...one.member, isLeader: leads(one), answers: one.answers })) })
    return
  }
  printTable(
    ['name', 'id', 'role', 'leader', 'responds', 'clients', 'peers', 'priority'],
    seen.map(one => [
      one.member.name,
      one.member.memberId,
      one.member.role,
      leads(one) ? 'yes' : '',
      one.answers ? 'yes' : 'no',
      one.member.clientUrls.join(' '),
      one.member.peerUrls.join(' '),
      one.member.leaderPriority ?? 0,
    ]),
  )
  if (!seen.some(leads))
    process.stderr.write('PD has no leader: it serves no other requests until a majority of its members is up\n')
}
