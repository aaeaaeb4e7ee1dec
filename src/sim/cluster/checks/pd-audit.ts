import { sameEpoch } from '../../../common/cluster/region.js'
import type { RegionTree } from '../../../pd/core/regions/region-tree.js'
import type { PeerInfo } from '../../../wire/messages.js'
import { OracleFailure } from '../../failure.js'
import type { PdHost } from '../pd-host.js'

interface Known {
  readonly confVer: number
  readonly version: number
  readonly term: number
}

const textOf = ({ confVer, version, term }: Known): string => `epoch ${confVer}:${version}, term ${term}`

/** Checks that a PD leader's record of a region never goes back, however late a report arrives. */
export class PdAudit {
  /** The last record seen of each region under each PD leader, keyed by `leadership:region`. */
  readonly #seen = new Map<string, Known>()

  check({ node, pd }: PdHost): void {
    const { leadership } = pd ?? {}
    if (leadership === undefined) return
    for (const { regionId, confVer, version, term } of leadership.tree.scan(
      new Uint8Array(0),
      new Uint8Array(0),
      10_000,
    )) {
      const key = `${node.name}/${node.boots}/${leadership.term}:${regionId}`
      const before = this.#seen.get(key)
      const now = { confVer, version, term }
      this.#seen.set(key, now)
      if (before === undefined) continue
      const isSame = before.confVer === confVer && before.version === version
      if (confVer >= before.confVer && version >= before.version && (!isSame || term >= before.term)) continue
      throw new OracleFailure(
        'what PD knows of a region only gets newer',
        'sim/cluster/checks/pd-audit.ts',
        `${node.name}, region ${regionId}: ${textOf(now)} after ${textOf(before)}`,
        [regionId],
      )
    }
  }
}

/** Checks that PD routes to these leaders at their current epochs. @returns the first mismatch */
export function checkRoutes(
  tree: RegionTree,
  leaders: readonly Pick<PeerInfo, 'region' | 'peerId'>[],
): string | undefined {
  for (const {
    region: { regionId, epoch },
    peerId,
  } of leaders) {
    const known = tree.byId(regionId)
    if (known === undefined) return `PD does not know region ${regionId}`
    if (!sameEpoch(known, epoch) || known.leaderId !== peerId) return `PD has region ${regionId} at ${textOf(known)}`
  }
  return undefined
}
