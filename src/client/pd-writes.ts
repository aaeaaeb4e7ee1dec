import { emptyBytes } from '../common/encoding/bytes.js'
import { PackedRows } from '../common/encoding/rows.js'
import type { Ts } from '../common/ids.js'
import { tsZero } from '../common/keys/ts-codec.js'
import type { GcBarrierRequest } from '../pd/api.js'
import type { GcStatus, Requests, Responses } from '../wire/messages.js'
import type { RestorePdWrite } from '../wire/restore-writes.js'

type Call = <N extends RestorePdWrite>(name: N, request: Requests[N]) => Promise<Responses[N]>

/** The methods of `PdClient` that a restore needs too. It sends them through a `call` that adds its `restoreRun`. */
export class PdWrites {
  readonly #call: Call

  constructor(call: Call) {
    this.#call = call
  }

  async setGcBarrier(barrier: GcBarrierRequest): Promise<GcStatus> {
    return await this.#call('SetGcBarrier', barrier)
  }
  async dropGcBarrier(owner: string): Promise<GcStatus> {
    return await this.#call('SetGcBarrier', { owner, ts: tsZero, reason: '', ttlMs: 0 })
  }
  async raiseSafePoint(safePoint: Ts): Promise<GcStatus> {
    return await this.#call('RaiseSafePoint', { safePoint })
  }
  async resetGcAge(): Promise<GcStatus> {
    return await this.#call('RaiseSafePoint', { safePoint: tsZero, resetsAge: true })
  }
  async advanceTso(afterTs: Ts): Promise<void> {
    await this.#call('PdIngest', { afterTs, rows: PackedRows.of([]) })
  }
  async setPlacement(rules: string): Promise<void> {
    await this.#call('SetPlacement', { rules })
  }
  async controlLogBackup(request: Partial<Requests['ControlLogBackup']>): Promise<Responses['ControlLogBackup']> {
    const status = { action: 'status', revision: 0n, info: emptyBytes, startTs: tsZero, wantedTs: tsZero }
    return await this.#call('ControlLogBackup', { ...status, ...request })
  }
}
