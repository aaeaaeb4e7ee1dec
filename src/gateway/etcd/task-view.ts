/** What a client may see of the definitions of log backup tasks. Their credentials and keys are only for those who may write them. */
import { emptyBytes, prefixEnd, startsWith } from '../../common/encoding/bytes.js'
import { taskPrefix, taskPrefixBytes } from '../../logbackup/etcd-keys.js'
import {
  CompareTarget,
  SortTarget,
  spanOf,
  type KeyRange,
  type KeyValue,
  type RequestOp,
  type ResponseOp,
} from '../../pd/api.js'
import type { StreamBackupTaskInfo } from '../../kvproto/generated/backup.js'
import { codecOf } from '../../kvproto/proto-codec.js'
import { ignore } from '../../common/assert.js'
import { isFromLoopback, isProxied } from '../../transport/auth/loopback.js'
import { hostOfClient } from '../backup/locations.js'
import { CallError, Status, type CallContext } from '../grpc/call.js'
import type { TaskRules } from './log-tasks.js'

const infoCodec = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo')
const tasks = spanOf({ key: taskPrefixBytes, rangeEnd: prefixEnd(taskPrefixBytes) })

/** Every TiDB follows the tasks, and needs their names and timestamps. */
function withoutSecrets(value: Uint8Array): Uint8Array {
  if (value.length === 0) return value
  try {
    const { name, startTs, endTs, tableFilter, compressionType } = infoCodec.decode(value)
    return infoCodec.encode({ name, startTs, endTs, tableFilter, compressionType })
  } catch (error) {
    ignore(error, 'nothing of a malformed definition is shown')
    return emptyBytes
  }
}

function coversTasks(range: KeyRange): boolean {
  const { start, end } = spanOf(range)
  return start < tasks.end && end > tasks.start
}

/** Whether operations compare or sort by the value of a task, whose outcome would reveal it byte by byte. */
const probesTasks = (ops: readonly RequestOp[]): boolean =>
  ops.some(
    ({ requestRange: range, requestTxn: txn }) =>
      (range?.sortTarget === SortTarget.value && coversTasks(range)) ||
      (txn !== undefined &&
        (txn.compare.some(one => one.target === CompareTarget.value && coversTasks(one)) ||
          probesTasks([...txn.success, ...txn.failure]))),
  )

/** The fields in which a response of etcd or of the meta storage has values. */
export interface WithValues {
  readonly kvs?: readonly KeyValue[]
  readonly prevKv?: KeyValue | undefined
  readonly prevKvs?: readonly KeyValue[]
  readonly responses?: readonly ResponseOp[]
}

export class TaskView {
  readonly #rules: TaskRules
  readonly #call: CallContext | undefined

  /** @param call  undefined for the gateway's own requests */
  constructor(rules: TaskRules, call: CallContext | undefined) {
    this.#rules = rules
    this.#call = call
  }

  /** The rule of `admit` in backup/locations.ts, without its log of denials. */
  get #seesSecrets(): boolean {
    const call = this.#call
    if (call === undefined) return true
    if (call.identity !== undefined) return call.identity.role === 'admin'
    const host = hostOfClient(call)
    const hasHeader = (name: string): boolean => call.metadata(name) !== undefined
    return isFromLoopback(host, hasHeader) || (!isProxied(hasHeader) && this.#rules.isTidbHost?.(host) === true)
  }

  pair(kv: KeyValue): KeyValue {
    return startsWith(kv.key, taskPrefixBytes) && !this.#seesSecrets ? { ...kv, value: withoutSecrets(kv.value) } : kv
  }

  response<Response extends WithValues>(response: Response): Response {
    const { kvs, prevKv, prevKvs, responses } = response
    return {
      ...response,
      ...(kvs && { kvs: kvs.map(kv => this.pair(kv)) }),
      ...(prevKv && { prevKv: this.pair(prevKv) }),
      ...(prevKvs && { prevKvs: prevKvs.map(kv => this.pair(kv)) }),
      ...(responses && { responses: responses.map(op => this.#op(op)) }),
    }
  }

  #op({ responseRange, responsePut, responseDeleteRange, responseTxn }: ResponseOp): ResponseOp {
    return {
      ...(responseRange && { responseRange: this.response(responseRange) }),
      ...(responsePut && { responsePut: this.response(responsePut) }),
      ...(responseDeleteRange && { responseDeleteRange: this.response(responseDeleteRange) }),
      ...(responseTxn && { responseTxn: this.response(responseTxn) }),
    }
  }

  /** @throws CallError */
  checkReads(ops: readonly RequestOp[]): void {
    if (!probesTasks(ops) || this.#seesSecrets) return
    throw new CallError(
      Status.PERMISSION_DENIED,
      `only a client that may write the keys below ${taskPrefix} may compare or sort by their values: leave them out of the range`,
    )
  }
}
