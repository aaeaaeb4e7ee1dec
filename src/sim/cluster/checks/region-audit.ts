import { compareBytes, emptyBytes, toHex } from '../../../common/encoding/bytes.js'
import type { Ts } from '../../../common/ids.js'
import { epochIsStale, regionsOverlap, type Region } from '../../../common/cluster/region.js'
import { isTxnValueKey } from '../../../common/keys/row-kinds.js'
import { tsZero } from '../../../common/keys/ts-codec.js'
import { Cf } from '../../../engine/api.js'
import type { MemEngine } from '../../../engine/mem-engine.js'
import {
  applyKey,
  decodeApplyState,
  decodeRaftKey,
  decodeRegion,
  ingestKey,
  raftKeysEnd,
  raftKeysStart,
} from '../../../store/replica/apply/state-records.js'
import { OracleFailure } from '../../failure.js'
import { hashBytes } from '../../trace.js'
import { visibleHash } from '../version-book.js'

const file = 'sim/cluster/checks/region-audit.ts'

/** The column families that hold user data. */
export const userCfs = [Cf.Default, Cf.Lock, Cf.Write] as const

/** A replica's state in its engine. */
export interface Replica {
  readonly region: Region
  readonly appliedIndex: number
  readonly hash: number
}

const shortKey = (key: Uint8Array): string => (key.length === 0 ? '∞' : toHex(key).slice(0, 24))
const shapeOf = (region: Region): string =>
  `[${shortKey(region.startKey)}, ${shortKey(region.endKey)}) ` +
  region.peers
    .map(peer => `${peer.peerId}@${peer.storeId}:${peer.role}`)
    .sort()
    .join(' ')
export const epochOf = (region: Region): string => `${region.epoch.confVer}:${region.epoch.version}`

interface Audit {
  readonly engine: MemEngine
  readonly changes: number
  readonly safePoint: Ts
  readonly replicas: readonly Replica[]
}

/**
 * Checks the regions in all engines against everything seen earlier: each epoch has one range and membership, ranges never
 * overlap, peers never change stores, and replicas are equal at equal applied indexes.
 */
export class RegionAudit {
  readonly #shapes = new Map<string, { readonly text: string; readonly node: string }>()
  /** version → regions that ever had it */
  readonly #byVersion = new Map<number, Map<number, Region>>()
  /** Per region, the replica with the highest applied index. */
  readonly #furthest = new Map<number, Replica>()
  readonly #homes = new Map<number, string>()
  /** `region:index` → hash of raw rows and locks; `region:index:safe point` → hash of MVCC versions */
  readonly #contents = new Map<string, { readonly hash: number; readonly node: string }>()

  /** The last result per node, reused while its engine is unchanged. */
  readonly #audits = new Map<string, Audit>()

  /** `region:index` of the entries before an ingest. */
  readonly #beforeIngest = new Set<string>()

  onIngestEntry(regionId: number, index: number): void {
    this.#beforeIngest.add(`${regionId}:${index - 1}`)
  }

  get seen(): number {
    return this.#contents.size
  }

  /** Checks one store's engine. @returns its replicas */
  check(node: string, engine: MemEngine, safePoint = tsZero): readonly Replica[] {
    const before = this.#audits.get(node)
    if (before?.engine === engine && before.changes === engine.changes && before.safePoint === safePoint)
      return before.replicas
    const replicas = this.#audit(node, engine, safePoint)
    this.#audits.set(node, { engine, changes: engine.changes, safePoint, replicas })
    return replicas
  }

  #audit(node: string, engine: MemEngine, safePoint: Ts): readonly Replica[] {
    const replicas: Replica[] = []
    const { rows } = engine.scan({
      cf: Cf.Raft,
      start: raftKeysStart,
      end: raftKeysEnd,
      rowsMax: 100_000,
      bytesMax: Infinity,
    })
    for (const { key, value } of rows) {
      if (decodeRaftKey(key).isApply) continue
      const region = decodeRegion(value)
      this.#onRegion(node, region)
      const state = engine.get(Cf.Raft, applyKey(region.regionId))
      if (state === undefined) continue
      const { index } = decodeApplyState(state)
      const hash = this.#hash(engine, region)
      this.#onContents(node, region, `${index}`, hash)
      const ingests = engine.get(Cf.Raft, ingestKey(region.regionId))
      this.#onContents(node, region, `${index}:ingests`, hashBytes(ingests ?? emptyBytes))
      const { startKey: start, endKey: end } = region
      this.#onContents(node, region, `${index}:${safePoint}`, visibleHash(engine, { start, end }, safePoint))
      replicas.push({ region, appliedIndex: index, hash })
    }
    this.#checkDisjoint(node, replicas)
    for (const replica of replicas) this.#checkEpoch(node, replica)
    return replicas
  }

  #hash(engine: MemEngine, { startKey, endKey }: Region): number {
    let hash = 0
    for (const cf of [Cf.Default, Cf.Lock]) {
      hash = Math.imul(hash, 31) + cf
      engine.walk(cf, startKey, endKey, (key, value) => {
        // Transactional values are hashed with their commit records.
        if (cf === Cf.Default && isTxnValueKey(key.length)) return true
        hash = Math.imul(hash ^ hashBytes(key), 0x01000193) ^ hashBytes(value)
        return true
      })
    }
    return hash >>> 0
  }

  #onRegion(node: string, region: Region): void {
    const { regionId } = region
    const epoch = epochOf(region)
    const text = shapeOf(region)
    const known = this.#shapes.get(`${regionId}/${epoch}`)
    if (known === undefined) {
      this.#shapes.set(`${regionId}/${epoch}`, { text, node })
      this.#onNewShape(node, region)
    } else if (known.text !== text) {
      throw new OracleFailure(
        'a region has one shape and one membership per epoch',
        file,
        `region ${regionId} at ${epoch}: ${text} on ${node}, ${known.text} on ${known.node}`,
        [regionId],
      )
    }
  }

  #onNewShape(node: string, region: Region): void {
    const {
      regionId,
      epoch: { version },
    } = region
    for (const { peerId, storeId } of region.peers) {
      const home = `region ${regionId} on store ${storeId}`
      const before = this.#homes.get(peerId)
      if (before !== undefined && before !== home) {
        throw new OracleFailure('a peer id is used once', file, `peer ${peerId}: ${before}, and ${home} (${node})`, [
          regionId,
        ])
      }
      this.#homes.set(peerId, home)
    }
    let peers = this.#byVersion.get(version)
    if (peers === undefined) this.#byVersion.set(version, (peers = new Map()))
    for (const other of peers.values()) {
      if (other.regionId === regionId || !regionsOverlap(region, other)) continue
      // Each split increases the version, so two regions with the same version cannot descend from one another.
      throw new OracleFailure(
        'regions of one version do not overlap',
        file,
        `version ${version}: region ${regionId} ` +
          `${shapeOf(region)} (${node}), region ${other.regionId} ${shapeOf(other)}`,
        [regionId, other.regionId],
      )
    }
    peers.set(regionId, region)
  }

  #onContents(node: string, region: Region, index: string, hash: number): void {
    const { regionId } = region
    const known = this.#contents.get(`${regionId}:${index}`)
    if (known === undefined) {
      this.#contents.set(`${regionId}:${index}`, { hash, node })
    } else if (
      known.hash !== hash &&
      this.#beforeIngest.has(`${regionId}:${parseInt(index)}`) &&
      !index.endsWith(':ingested')
    ) {
      // An ingest's rows reach the engine before its applied index does, so a second state is valid at this index, but no mixture of the
      // two.
      this.#onContents(node, region, `${index}:ingested`, hash)
    } else if (known.hash !== hash) {
      throw new OracleFailure(
        'replicas are equal at every applied index',
        file,
        `region ${regionId} at index ${index} (epoch ${epochOf(region)}): ${node} differs from ${known.node}`,
        [regionId],
      )
    }
  }

  #checkEpoch(node: string, replica: Replica): void {
    const { regionId } = replica.region
    const known = this.#furthest.get(regionId) ?? replica
    const [earlier, later] = known.appliedIndex <= replica.appliedIndex ? [known, replica] : [replica, known]
    this.#furthest.set(regionId, later)
    if (!epochIsStale(later.region.epoch, earlier.region.epoch)) return
    throw new OracleFailure(
      'the epoch of a region only grows',
      file,
      `region ${regionId} (${node}): ${epochOf(earlier.region)} at index ` +
        `${earlier.appliedIndex}, ${epochOf(later.region)} at ${later.appliedIndex}`,
      [regionId],
    )
  }

  #checkDisjoint(node: string, replicas: readonly Replica[]): void {
    const sorted = [...replicas].sort((left, right) => compareBytes(left.region.startKey, right.region.startKey))
    for (let at = 1; at < sorted.length; at++) {
      const left = sorted[at - 1]!.region
      const right = sorted[at]!.region
      if (!regionsOverlap(left, right)) continue
      throw new OracleFailure(
        'ranges on one store do not overlap',
        file,
        `${node}: region ${left.regionId} ${shapeOf(left)}, region ${right.regionId} ${shapeOf(right)}`,
        [left.regionId, right.regionId],
      )
    }
  }
}

/**
 * Checks a leader that would serve reads of `led` now. While its engine assigns some of those keys to a neighbour, it may lack
 * their last writes.
 */
export function checkReadable(node: string, led: Region, replicas: readonly Replica[]): void {
  const other = replicas.find(({ region }) => region.regionId !== led.regionId && regionsOverlap(region, led))?.region
  if (other === undefined) return
  throw new OracleFailure(
    'a leader reads only what its engine has as its own',
    file,
    `${node}: region ${led.regionId} ${shapeOf(led)}; the engine has ${other.regionId} ${shapeOf(other)}`,
    [led.regionId, other.regionId],
  )
}

/** Checks that the regions cover every key exactly once. @returns the first gap or overlap */
export function checkTiling(regions: readonly Region[]): string | undefined {
  const sorted = [...regions].sort((left, right) => compareBytes(left.startKey, right.startKey))
  let edge: Uint8Array | undefined = new Uint8Array(0)
  for (const region of sorted) {
    if (edge === undefined) return `region ${region.regionId} starts after the end of the key space`
    if (compareBytes(region.startKey, edge) !== 0) {
      return `region ${region.regionId} begins at ${shortKey(region.startKey)}, not at ${shortKey(edge)}`
    }
    edge = region.endKey.length === 0 ? undefined : region.endKey
  }
  return edge === undefined ? undefined : `no region after ${shortKey(edge)}`
}
