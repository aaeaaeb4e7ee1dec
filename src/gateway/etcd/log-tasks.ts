/** The definition of a log backup task names a location, and has its credentials. Every etcd call passes through these checks. */
import { startsWith, textKey } from '../../common/encoding/bytes.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { taskPrefix, taskPrefixBytes } from '../../logbackup/etcd-keys.js'
import { decodeTask } from '../../logbackup/task-info.js'
import type { PutRequest, RequestOp } from '../../pd/api.js'
import { admit } from '../backup/locations.js'
import { CallError, Status, type CallContext } from '../grpc/call.js'

export interface TaskRules {
  /** Whether `security.tidb-hosts` lists an IP address. Default: it lists none. */
  readonly isTidbHost?: ((address: string) => boolean) | undefined
  /** Set for `--grpc-addr`. */
  readonly savesCopies: boolean
}

const putsOf = (ops: readonly RequestOp[]): PutRequest[] =>
  ops.flatMap(({ requestPut, requestTxn }) => [
    ...(requestPut === undefined ? [] : [requestPut]),
    ...(requestTxn === undefined ? [] : putsOf([...requestTxn.success, ...requestTxn.failure])),
  ])

/** Refuses operations that define a task, if the client may not or karst cannot run it. @throws CallError */
export async function checkTaskPuts(
  rules: TaskRules,
  call: CallContext | undefined,
  ops: readonly RequestOp[],
): Promise<void> {
  for (const { key, value } of putsOf(ops)) {
    if (!startsWith(key, taskPrefixBytes)) continue
    // The stores translate a task's keys by the view of the standard ports.
    if (rules.savesCopies)
      throw new CallError(Status.FAILED_PRECONDITION, "start a log backup task at PD's client port, not at --grpc-addr")
    try {
      if (call !== undefined)
        await admit({ isTidbHost: host => Promise.resolve(rules.isTidbHost?.(host) === true) }, call)
      decodeTask(textKey(key).slice(taskPrefix.length), value)
    } catch (error) {
      if (!(error instanceof ExternalStorageError)) throw error
      throw new CallError(error.code === 'denied' ? Status.PERMISSION_DENIED : Status.INVALID_ARGUMENT, error.message)
    }
  }
}
