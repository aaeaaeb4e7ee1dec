import type { StoreId } from '../../common/ids.js'
import type { LogBackup } from '../../logbackup/store/log-backup.js'
import type { PdClient } from '../../pd/api.js'
import type { StoreApi } from '../../store/api.js'
import type { Incarnations } from '../../transport/auth/incarnations.js'
import type { Txns } from '../../txn/txn-service.js'
import type { Hello } from '../../wire/messages.js'
import type { Closers } from '../../runtime/process/closers.js'
import type { ClusterView } from './cluster-view.js'
import type { RegistryCopy } from '../../tenancy/store/registry-copy.js'
import type { RequestAdmission } from '../requests/request-admission.js'
import type { RevertGuard } from '../reverts/revert-guard.js'
import type { StorePlace } from './store-place.js'
import type { V1Transactions } from '../requests/v1-transactions.js'
import type { LatencyRecorder } from '../../metrics/latency-recorder.js'

/** A store that PD has accepted. The later steps of its start build on this. */
export interface RegisteredStore {
  readonly place: StorePlace
  readonly storeId: StoreId
  readonly clusterId: bigint
  readonly incarnation: number
  readonly hello: () => Hello
  readonly pd: PdClient
  readonly cluster: ClusterView
  readonly registry: RegistryCopy
  readonly v1: V1Transactions
  readonly admission: RequestAdmission
  readonly latencies: LatencyRecorder
  readonly incarnations: Incarnations
  readonly guard: RevertGuard
  /** Each step adds what it has opened. */
  readonly closers: Closers
  /** For the callbacks of earlier steps. It returns undefined until the store serves. */
  readonly running: () =>
    | { readonly store: StoreApi; readonly txns: Txns; readonly logBackup: LogBackup | undefined }
    | undefined
}
