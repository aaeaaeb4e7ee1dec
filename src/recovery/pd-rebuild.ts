import pMap from 'p-map'
import type { Env } from '../common/env.js'
import { rebuildHoldOwner } from '../meta/files/gc-pause.js'
import { logIndex, peerId, physicalOf, term, ts } from '../common/ids.js'
import { laterTs } from '../common/keys/ts-codec.js'
import { LogStateKind } from '../engine/api.js'
import { memberIdOf, type PdMember } from '../pd/config.js'
import { ClusterState } from '../pd/core/cluster-state.js'
import { rebuildPd, type Rebuild } from '../pd/core/rebuild.js'
import { drawMemberId } from '../pd/members/member-changes.js'
import { encodeStateRecord, pdRegionId } from '../pd/group/raft-storage.js'
import { attemptOf, type RpcChannel } from '../transport/api.js'
import type { StoreSurvey } from '../wire/messages.js'
import { nextIncarnation } from '../datadir/store-identity.js'
import { PdIdentityKeeper } from '../datadir/pd-identity.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { LogStorage } from '../datadir/storage.js'
import { RegionPool } from './region-pool.js'

/** A store needs up to a second to check whether PD responds, and then reads its disk. */
const surveyMsMax = 5_000
/** The time to decode the pages of other stores counts against that timeout. */
const surveysAtOnce = 32
/** As long as TiCDC and a log backup hold GC by default. */
const gcHoldMs = 24 * 3_600_000

export interface Surveyed {
  readonly surveys: readonly StoreSurvey[]
  /** Why each store returned no survey, by address. */
  readonly silent: ReadonlyMap<string, string>
}

/**
 * Surveys the stores at `addresses`, and all other stores that they know of.
 * @param generation  if above 0, the stores stop accepting any older PD
 */
export async function surveyStores(
  addresses: readonly string[],
  open: (address: string) => RpcChannel,
  generation: number,
): Promise<Surveyed> {
  const surveys: StoreSurvey[] = []
  const silent = new Map<string, string>()
  const surveyed = new Set<string>()
  const pool = new RegionPool()
  for (let left = [...addresses]; left.length > 0;) {
    for (const address of left) surveyed.add(address)
    const responses = await pMap(left, address => surveyOne(open(address), generation, pool), {
      concurrency: surveysAtOnce,
    })
    responses.forEach((response, at) => {
      if (typeof response === 'string') silent.set(left[at]!, response)
      else surveys.push(response)
    })
    left = [...new Set(surveys.flatMap(survey => survey.knownStores.map(store => store.address)))].filter(
      address => !surveyed.has(address),
    )
  }
  return { surveys, silent }
}

async function surveyOne(channel: RpcChannel, generation: number, pool: RegionPool): Promise<StoreSurvey | string> {
  let whole: StoreSurvey | undefined
  for (;;) {
    const afterRegionId = whole?.regions.at(-1)?.regionId ?? 0
    const response = await channel.call('SurveyStore', { generation, afterRegionId }, attemptOf(surveyMsMax))
    if (!response.answered) return response.failure.reason
    if (!response.result.ok)
      return 'reason' in response.result.error ? response.result.error.reason : response.result.error.kind
    const { value } = response.result
    const page: StoreSurvey = { ...value, regions: value.regions.map(region => pool.share(region)) }
    whole =
      whole === undefined
        ? page
        : {
            ...page,
            registry: whole.registry,
            regions: [...whole.regions, ...page.regions],
            idMax: Math.max(whole.idMax, page.idMax),
          }
    if (!page.more || page.regions.length === 0) return whole
  }
}

/** @returns why PD must not be rebuilt from these stores; the operator cannot override it */
export function rebuildRefusal({ surveys, silent }: Surveyed): string | undefined {
  if (surveys.length === 0) {
    const reasons = [...silent].map(([address, reason]) => `\n  ${address}: ${reason}`)
    return `no store responds:${reasons.join('')}\nStart the stores; they wait for PD.`
  }
  const clusters = new Map(
    surveys.map(({ clusterId, store }) => [clusterId, `store ${store.storeId} at ${store.address}`]),
  )
  if (clusters.size > 1) {
    return `these stores belong to ${clusters.size} clusters: ${[...clusters].map(([id, who]) => `${who} of cluster ${id}`).join(', ')}`
  }
  const alive = [...new Set(surveys.flatMap(survey => survey.pdAnswers))]
  if (alive.length > 0) {
    return (
      `PD of this cluster is running at ${alive.join(', ')}: it is not lost. \`karst ctl member replace NAME\` replaces a lost ` +
      'member; if a majority is permanently lost, stop the remaining members first'
    )
  }
  const twice = surveys.find((one, at) => surveys.findIndex(other => other.store.storeId === one.store.storeId) !== at)
  return (
    twice &&
    `store ${twice.store.storeId} responds at two addresses, one of them ${twice.store.address}: stop the process on the ` +
      'copied folder'
  )
}

/** A generation above all that the stores have seen. Two concurrent rebuilds get different ones. */
export const nextGeneration = ({ surveys }: Surveyed, { random }: Env): number =>
  nextIncarnation(
    surveys.map(survey => survey.generation),
    random,
  )

export function rebuildFrom({ surveys }: Surveyed, { clock }: Env, generation: number): Rebuild {
  const rebuild = rebuildPd(surveys, { wallMs: clock.wallMs(), generation })
  const rewoundMs = Math.max(...surveys.map(survey => survey.rewoundMs ?? 0))
  const recoveredMs = Math.max(...surveys.map(survey => survey.recoveredMs ?? 0))
  const { parts } = rebuild
  const breaks = { ...parts.breaks, ...(rewoundMs > 0 && { rewoundMs }), ...(recoveredMs > 0 && { recoveredMs }) }
  return { ...rebuild, parts: { ...parts, breaks } }
}

/** The lost GC barriers were all at or above the safe point. So one barrier there stands in for them, until their owners are back. */
function holdGc({ gc }: ClusterState, { tsoBoundMs }: Rebuild['parts']): void {
  const barrier = {
    owner: rebuildHoldOwner,
    ts: laterTs(gc.safePoint, ts(1n)),
    untilMs: tsoBoundMs + gcHoldMs,
    reason: "stands in for the barriers that were lost with PD's data",
  }
  gc.setBarrier(barrier, gc.safePoint === 0n ? tsoBoundMs : physicalOf(gc.safePoint))
}

/**
 * Initializes an empty folder as member `name`, with the rebuilt state and as the only voter. The other `members` join with
 * empty folders, like replaced members. All get new ids, so a returning member of the old group is not recognized.
 * @throws StartupError
 */
export async function writeRebuiltPd(
  storage: LogStorage,
  { random }: Env,
  name: string,
  members: readonly PdMember[],
  { parts }: Rebuild,
): Promise<void> {
  const keeper = new PdIdentityKeeper(storage)
  refuseUsed(storage, keeper, name)
  const token = nextIncarnation([], random)
  const fresh = new Map(
    members.map(member => [{ ...member, memberId: drawMemberId(random) }, member.name === name ? token : 0] as const),
  )
  const own = [...fresh.keys()].find(member => member.name === name)!
  const state = ClusterState.rebuild(
    parts,
    fresh,
    members.map(member => memberIdOf(member.name)),
  )
  holdGc(state, parts)
  const index = logIndex(1)
  const at = term(1)
  const confState = {
    voters: [peerId(own.memberId)],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  }
  await keeper.save(
    { format: 1, name, memberId: own.memberId, members: [], token, founderIds: [own.memberId], peers: [] },
    batch => {
      batch.state(
        pdRegionId,
        LogStateKind.Region,
        encodeStateRecord({ index, term: at, confState, data: state.encode() }),
      )
      batch.reset(pdRegionId, index, at)
      batch.hardState(pdRegionId, { term: at, vote: peerId(own.memberId), commit: index })
    },
  )
}

export function refuseUsed({ folder }: LogStorage, keeper: PdIdentityKeeper, name: string): void {
  if (keeper.load({ name, members: undefined }) === undefined) return
  throw new StartupError(
    'dataDirForeign',
    `${folder} has the data of PD member ${name}: start that member instead. ` +
      'PD can be rebuilt only into an empty folder',
  )
}
