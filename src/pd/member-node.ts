import type { Env } from '../common/env.js'
import type { ServerError } from '../common/errors.js'
import type { Client } from '../common/flow/quota.js'
import { composeTs, type Ts } from '../common/ids.js'
import { ok, type Result } from '../common/result.js'
import type { Member } from '../wire/messages.js'
import type { PdConfig } from './config.js'
import type { ClusterState } from './core/cluster-state.js'
import type { PdCommand } from './core/commands.js'
import { findingsOf, type Finding } from './core/findings.js'
import type { PdVoter } from './core/member-hosts.js'
import type { EtcdMember } from './etcd/etcd-replica.js'
import type { Leadership, Proposed } from './leadership.js'
import { diskStalls, type LeaderPreference } from './group/leader-preference.js'
import type { MemberDirectory } from './group/member-directory.js'
import type { RaftGroup } from './group/raft-group.js'

/** What shows that a member still leads. `lease` falls back on a quorum round, and proves nothing if the member's clock has stood still. */
export type LeaderProof = 'quorum' | 'lease'

/** The view that PD's services have of the member they run on. PdNode documents the fields. */
export interface MemberNode {
  readonly env: Env
  readonly config: PdConfig
  readonly memberId: number
  readonly founderIds: readonly number[]
  readonly state: ClusterState
  readonly clusterId: bigint
  readonly leadership: Leadership | undefined
  readonly isLeader: boolean
  readonly hasLease: boolean
  readonly group: Pick<
    RaftGroup,
    | 'isRecentlyActive'
    | 'hasCaughtUp'
    | 'isAlive'
    | 'isInStep'
    | 'handOver'
    | 'resign'
    | 'areMembersSettled'
    | 'stalledMs'
    | 'isStalled'
    | 'slackMs'
    | 'voterIds'
    | 'leaderId'
    | 'leaderSilenceMs'
    | 'transferee'
    | 'confirmedRound'
  >
  readonly preference: LeaderPreference
  readonly directory: MemberDirectory
  readonly etcd: EtcdMember
  members(): readonly Member[]
  notLeader(): ServerError
  confirmLeadership(done: (result: Result<Leadership, ServerError>) => void, client?: Client, proof?: LeaderProof): void
  propose(command: PdCommand, done: (result: Proposed) => void): void
  isOutdated(storeId: number, missing: string): void
}

/** A timestamp for PD's own use, confirmed like those of clients. @param user  names the holder of the quota */
export const ownTimestamp = (
  node: Pick<MemberNode, 'confirmLeadership'>,
  user: string,
): Promise<Result<Ts, ServerError>> =>
  new Promise(resolve => {
    const client: Client = { remote: user, role: 'pd' }
    node.confirmLeadership(leading => {
      if (!leading.ok) return resolve(leading)
      leading.value.timestamps.request(1, client, issued => {
        resolve(issued.ok ? ok(composeTs(issued.value.physicalMs, issued.value.logical)) : issued)
      })
    }, client)
  })

/** PD's voters as its leader sees them. Learners have no vote, and a member that is being removed is about to lose its own. */
export const votersOf = ({ group, directory, state, preference }: MemberNode): readonly PdVoter[] =>
  group.voterIds
    .filter(id => !state.retiredMembers.has(id))
    .map(id => {
      const { name, peerUrls, clientUrls } = directory.describe(id)
      const machineNames = directory.machineNames.get(id) ?? []
      const isResponding = group.isAlive(id) && preference.degradationOf(id) !== diskStalls
      return { name, urls: [...peerUrls, ...clientUrls], machineNames, isResponding, isBehind: !group.hasCaughtUp(id) }
    })

/** The conditions that the members have last reported. */
export const memberFindingsOf = (node: MemberNode): readonly Finding[] =>
  node
    .members()
    .flatMap(({ memberId, name }) =>
      findingsOf({ member: { memberId, name } }, node.directory.conditions.get(memberId) ?? []),
    )
