import { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import type { Env } from '../../common/env.js'
import { Pacer } from '../../common/flow/pacer.js'
import { regionId } from '../../common/ids.js'
import { LogStateKind, type RaftLog } from '../../engine/api.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'

export type SyncReport = Requests['ReportSynced']

/** As a request it only asks. As a response it means that the witness knows nothing. */
export const noReport: SyncReport = { incarnation: 0, count: 0 }

const ownRecord = regionId(0)
const version = 1
const saveMs = 500
const saveBurst = 4
/** Beyond this, the node whose count has not changed for the longest time is forgotten. */
const witnessedNodesMax = 4_096
/** A member's id can equal a store's, so this is added to it. */
const memberKeyBase = 2 ** 52

/**
 * Remembers how far the logs of other nodes have synced, so that a node can find out that it is an earlier copy of itself
 * (docs/design/trust.md). Every PD member and every store is such a witness. The record is local to the node, and not replicated.
 */
export class SyncWitness {
  readonly #log: RaftLog
  readonly #pacer: Pacer
  readonly #reports = new Map<number, SyncReport>()
  /** A disk that hangs gets one write, and not one for each interval. */
  #state: 'saved' | 'saving' | 'savingOutdated' | 'closed' = 'saved'

  /** @throws StorageError('corruption') */
  constructor(env: Env, log: RaftLog) {
    this.#log = log
    this.#pacer = new Pacer(env, saveBurst, () => {
      this.#save()
    })
    const bytes = log.state(ownRecord, LogStateKind.Witnessed)
    if (bytes === undefined || bytes.length === 0) return
    const reader = new ByteReader(bytes, 'sync counts of nodes', 'varint')
    reader.version(version)
    while (!reader.isAtEnd) this.#reports.set(reader.uint(), { incarnation: reader.uint(), count: reader.uint() })
  }

  /** Takes a report, and returns the sender's latest earlier one. The sender draws the conclusion. */
  exchange({ incarnation, count }: SyncReport, { role, nodeId }: RpcHandlerContext): SyncReport {
    const key = role === 'pd' ? memberKeyBase + nodeId : nodeId
    const known = this.#reports.get(key) ?? noReport
    const isLater = incarnation === known.incarnation ? count > known.count : incarnation > known.incarnation
    if (incarnation === 0 || !isLater) return known
    this.#reports.delete(key)
    this.#reports.set(key, { incarnation, count })
    if (this.#reports.size > witnessedNodesMax) this.#reports.delete(this.#reports.keys().next().value!)
    if (this.#state === 'saved') this.#pacer.request(saveMs)
    else if (this.#state === 'saving') this.#state = 'savingOutdated'
    return known
  }

  #save(): void {
    const writer = new ByteWriter('varint').u8(version)
    for (const [id, { incarnation, count }] of this.#reports) writer.uint(id).uint(incarnation).uint(count)
    const batch = this.#log.batch()
    batch.state(ownRecord, LogStateKind.Witnessed, writer.finish())
    this.#state = 'saving'
    this.#log.append(batch, true, () => {
      if (this.#state === 'closed') return
      const isOutdated = this.#state === 'savingOutdated'
      this.#state = 'saved'
      if (isOutdated) this.#pacer.request(saveMs)
    })
  }

  /** Call it before the log is closed. */
  close(): void {
    this.#state = 'closed'
    this.#pacer.cancel()
  }
}
