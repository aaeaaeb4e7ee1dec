import type { Env } from '../common/env.js'
import { peerId, type RegionId, type StoreId } from '../common/ids.js'
import type { StoreApi, SuspectReplica } from '../store/api.js'
import type { RpcChannel } from '../transport/api.js'

export interface BadRecordsPorts {
  readonly env: Env
  readonly storeId: StoreId
  readonly store: Pick<StoreApi, 'checks' | 'safePoint'>
  readonly channelTo: (to: StoreId) => RpcChannel | undefined
}

const checkMsMax = 120_000
/** The pause before a region is checked again, because a check reads all of it on every replica. */
const restMs = { conclusive: 600_000, inconclusive: 10_000 } as const

/**
 * Decides whether a replica with a bad record is worth rebuilding. It runs a consistency check of the region, and marks the replica
 * damaged only if it differs from replicas that agree. Otherwise a fresh copy would have the same defect.
 */
export class BadRecords {
  readonly #ports: BadRecordsPorts
  /** Regions that are being checked, or were checked recently. */
  readonly #examined = new Set<RegionId>()

  constructor(ports: BadRecordsPorts) {
    this.#ports = ports
  }

  examine(suspect: SuspectReplica): void {
    const { env, storeId, store, channelTo } = this.#ports
    const {
      region: { regionId, epoch, peers },
      leader,
    } = suspect
    if (this.#examined.has(regionId) || peers.length === 1 || leader === undefined) return
    const channel = channelTo(leader)
    if (channel === undefined) return
    this.#examined.add(regionId)
    const context = { regionId, epoch, peerId: peerId(0), timeoutMs: checkMsMax }
    channel.send('CheckRegion', { context, safePoint: store.safePoint }, { timeoutMs: checkMsMax }, call => {
      const replicas = call.answered && call.result.ok ? call.result.value.replicas : []
      const compared = replicas.filter(({ verdict }) => verdict !== 'skipped')
      const own = compared.find(replica => replica.storeId === storeId)
      const isOdd = own !== undefined && own.verdict !== 'equal' && compared.some(({ verdict }) => verdict === 'equal')
      if (isOdd) store.checks.markDamaged(suspect)
      const isConclusive = replicas.length > 0 && compared.length === replicas.length
      env.setTimer(
        isConclusive ? restMs.conclusive : restMs.inconclusive,
        () => {
          this.#examined.delete(regionId)
        },
        true,
      )
    })
  }
}
