import { toHex } from '../../common/encoding/bytes.js'
import { storeId, type RegionId, type StoreId } from '../../common/ids.js'
import { epochIsStale, sameEpoch, sameRange, type Region } from '../../common/cluster/region.js'
import { isMajority } from '../../common/quorum.js'
import { gapsOfBounds } from '../../meta/tso-gaps.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { hasFeature } from '../../wire/features.js'
import type { StoreMeta, StoreSurvey } from '../../wire/messages.js'
import { type RebuiltParts, idsPerCommandMax } from './cluster-state.js'
import { keyBytes } from './key-text.js'
import { RegionTree } from './regions/region-tree.js'
import { rebuiltRegistry } from './registry-restore.js'

/**
 * PD's state, rebuilt from the stores after all members have lost their data. Regions return with heartbeats; here they are
 * only checked for completeness.
 */
export interface Rebuild {
  readonly parts: RebuiltParts
  readonly regionCount: number
  /** Contradictions and gaps in the stores' data: reasons to wait or investigate. */
  readonly doubts: readonly string[]
}

/** A margin for ids that PD allocated and no store has used yet, such as those of a split in progress. */
const idMargin = idsPerCommandMax
/** A margin for timestamps above all known ones, from a fast clock or PD's last window. It is small enough for the clock to catch up. */
const tsoMarginMs = 10_000

/**
 * @param surveys  one per store, with all its pages joined
 * @param clock    the caller's wall time, and a generation above all that the stores have accepted
 */
export function rebuildPd(
  surveys: readonly StoreSurvey[],
  clock: { readonly wallMs: number; readonly generation: number },
): Rebuild {
  const doubts: string[] = []
  const newest = newestRegions(surveys, doubts)
  const tree = treeOf(newest.values(), doubts)
  findHoles(tree, doubts)
  findLostQuorums(tree, surveys, doubts)
  const [first = surveys[0]!] = surveys.filter(survey => survey.regions.length > 0)
  const [region] = [...newest.values()].sort((left, right) => left.regionId - right.regionId)
  const idMax = Math.max(...surveys.map(survey => survey.idMax))
  const tsoBoundMs = Math.ceil(Math.max(clock.wallMs, ...surveys.map(survey => survey.timestampMs))) + tsoMarginMs
  const registry = rebuiltRegistry(surveys.map(survey => survey.registry))
  return {
    regionCount: tree.size,
    doubts,
    parts: {
      clusterId: surveys[0]!.clusterId,
      generation: clock.generation,
      idBound: idMax + idMargin,
      tsoBoundMs,
      historySinceMs: historySinceOf(surveys, tsoBoundMs),
      breaks: breaksOf(surveys, tsoBoundMs),
      safePoint: surveys.reduce((highest, survey) => laterTs(highest, survey.safePoint), tsZero),
      bootstrap: region && { storeId: first.store.storeId, region },
      stores: storesOf(surveys, newest.values(), doubts),
      features: surveys.reduce((bits, survey) => bits | survey.features, 0n),
      registry,
      incarnations: new Map(
        surveys.filter(one => one.incarnation !== 0).map(one => [one.store.storeId, one.incarnation]),
      ),
    },
  }
}

/** The time from which ingests were recorded. If no store knows it, change feeds cannot trust anything before the rebuild. */
function historySinceOf(surveys: readonly StoreSurvey[], tsoBoundMs: number): number {
  const recording = surveys.filter(survey => hasFeature(survey.features, 'ingestHistory'))
  const known = recording.flatMap(survey => survey.historySinceMs ?? [])
  return known.length === 0 ? tsoBoundMs : Math.max(...known)
}

/** If every store has restarted, their folders may be copies, and the time since their last contact with PD is a TSO gap too. */
function breaksOf(surveys: readonly StoreSurvey[], tsoBoundMs: number): RebuiltParts['breaks'] {
  const tsoGaps = surveys.flatMap(survey => gapsOfBounds(survey.tsoGapsMs))
  const seenMs = Math.max(...surveys.map(survey => survey.tsoBoundMs ?? 0))
  // PD may have issued timestamps above that bound until the next heartbeat was due.
  const fromMs = seenMs + tsoMarginMs
  if (seenMs > 0 && fromMs < tsoBoundMs && surveys.every(survey => survey.historySinceMs === undefined))
    tsoGaps.push({ fromMs, toMs: tsoBoundMs })
  return { tsoGaps, logTaskLostMs: surveys.some(survey => survey.hadLogTask === true) ? tsoBoundMs : 0 }
}

/** For each region, the version with the highest epoch among the stores' reports. */
function newestRegions(surveys: readonly StoreSurvey[], doubts: string[]): Map<RegionId, Region> {
  const newest = new Map<RegionId, { readonly region: Region; readonly from: StoreId }>()
  for (const { store, regions } of surveys) {
    for (const region of regions) {
      const known = newest.get(region.regionId)
      if (known === undefined || epochIsStale(known.region.epoch, region.epoch)) {
        newest.set(region.regionId, { region, from: store.storeId })
      } else if (sameEpoch(known.region.epoch, region.epoch) && !isSame(known.region, region)) {
        const { confVer, version } = region.epoch
        const stores = `${known.from} and ${store.storeId}`
        doubts.push(`region ${region.regionId} is not the same on stores ${stores} in one epoch, ${confVer}:${version}`)
      }
    }
  }
  return new Map([...newest].map(([id, { region }]) => [id, region]))
}

const isSame = (left: Region, right: Region): boolean =>
  sameRange(left, right) &&
  left.peers.length === right.peers.length &&
  left.peers.every(peer => right.peers.some(other => other.peerId === peer.peerId && other.storeId === peer.storeId))

/** Builds the region tree, in which newer regions replace those that splits have superseded. */
function treeOf(regions: Iterable<Region>, doubts: string[]): RegionTree {
  const tree = new RegionTree()
  for (const region of [...regions].sort((left, right) => left.epoch.version - right.epoch.version)) {
    const { version } = region.epoch
    const twin = tree.scan(region.startKey, region.endKey, Infinity).find(other => other.version === version)
    if (twin !== undefined)
      doubts.push(`regions ${twin.regionId} and ${region.regionId} claim the same keys in one version, ${version}`)
    tree.putRegion(region, region.peers[0]!.peerId)
  }
  return tree
}

const keyName = (text: string): string => (text === '' ? 'the end' : `x'${toHex(keyBytes(text))}'`)

function findHoles(tree: RegionTree, doubts: string[]): void {
  let next: string | undefined = ''
  const hole = (from: string, to: string): void => {
    doubts.push(
      `no store has a region for the keys from ${from === '' ? 'the first' : keyName(from)} to ${keyName(to)}`,
    )
  }
  tree.walk(region => {
    if (region.start !== next) hole(next ?? '', region.start)
    next = region.end === '' ? undefined : region.end
    return true
  })
  if (next !== undefined) hole(next, '')
}

function findLostQuorums(tree: RegionTree, surveys: readonly StoreSurvey[], doubts: string[]): void {
  const present = new Set(
    surveys.flatMap(({ store, regions }) => regions.map(region => `${store.storeId}/${region.regionId}`)),
  )
  tree.walk(record => {
    const voters = record.peers().filter(peer => peer.role !== 'learner')
    const there = voters.filter(peer => present.has(`${peer.storeId}/${record.regionId}`))
    if (!isMajority(there.length, voters.length)) {
      const count = `${there.length} of ${voters.length}`
      doubts.push(
        `region ${record.regionId} has ${count} replicas on reachable stores: it is unavailable until more return`,
      )
    }
    return true
  })
}

/** The stores that responded, those that they knew of from PD, and those on which regions have replicas. */
function storesOf(surveys: readonly StoreSurvey[], regions: Iterable<Region>, doubts: string[]): StoreMeta[] {
  const found = new Map<StoreId, StoreMeta>()
  for (const known of surveys.flatMap(survey => survey.knownStores)) {
    const before = found.get(known.storeId)
    // If any store knows it as offline, that is the administrator's latest decision.
    const state = before?.state === 'offline' ? 'offline' : known.state
    if (before === undefined || known.startedAtWallMs >= before.startedAtWallMs)
      found.set(known.storeId, { ...known, state })
  }
  const responsive = new Set(surveys.map(survey => survey.store.storeId))
  for (const { store } of surveys)
    found.set(store.storeId, { ...store, state: found.get(store.storeId)?.state ?? 'up' })
  for (const peer of [...regions].flatMap(region => region.peers)) {
    if (!found.has(peer.storeId)) found.set(peer.storeId, unknownStore(peer.storeId))
  }
  for (const { storeId: id, address } of found.values()) {
    const name = `store ${id}${address === '' ? '' : ` at ${address}`}`
    if (!responsive.has(id)) doubts.push(`${name} does not respond: regions that only it knows are missing`)
  }
  return [...found.values()].sort((left, right) => left.storeId - right.storeId)
}

const unknownStore = (id: number): StoreMeta => ({
  storeId: storeId(id),
  address: '',
  statusAddress: '',
  labels: {},
  version: '',
  state: 'up',
  startedAtWallMs: 0,
})
