import type { Plan } from '../plan/plan.js'
import { PlanError } from '../types/errors.js'
import { zoneOf } from '../types/time-zone.js'
import type { DecodedCache } from './decoded-cache.js'
import { decodeScan, decodeStep, ExecType, openExecutor, type OpenedExecutor } from './executors.js'
import { MessageReader } from './message-reader.js'
import { enumOf, skipField } from './unread-fields.js'

const warningsMax = 1_024

export interface DagRequest {
  readonly plan: Plan
  readonly usesChunks: boolean
  readonly wantsRangeCounts: boolean
  readonly wantsSummaries: boolean
  /** The number of executors in the request, which may be more than in the plan. */
  readonly executorCount: number
  /** The plan is the index side of an IndexLookUp, and its rows go to that executor's intermediate channel. */
  readonly isIndexSide: boolean
}

/** Decodes a `tipb.DAGRequest`. @param scans  by the bytes of their `tipb.Executor` @throws PlanError */
export function decodeDagRequest(data: Uint8Array, scans?: DecodedCache<Plan['scan']>): DagRequest {
  const message = MessageReader.of(data)
  const session = {
    flags: 0,
    sqlMode: 0,
    timeZoneName: '',
    timeZoneOffset: 0,
    divPrecisionIncrement: 4,
    warningsMax: 64,
  }
  const executors: MessageReader[] = []
  const outputOffsets: number[] = []
  const channels: Channel[] = []
  let wantsChunks = false
  let isBigEndian = false
  let wantsRangeCounts = false
  let wantsSummaries = false
  while (message.next()) {
    switch (message.field) {
      case 2:
        executors.push(message.message())
        break
      case 3:
        session.timeZoneOffset = message.int64()
        break
      case 4:
        session.flags = message.int32()
        break
      case 5:
        message.appendInts(outputOffsets)
        break
      case 6:
        wantsRangeCounts = message.bool()
        break
      case 7:
        session.warningsMax = Math.min(message.uint64(), warningsMax)
        break
      case 8:
        wantsChunks = enumOf(message, 'EncodeType', 1) === 1
        break
      case 9:
        session.sqlMode = message.uint64()
        break
      case 11:
        session.timeZoneName = message.bytes()
        break
      case 12:
        wantsSummaries = message.bool()
        break
      case 14:
        isBigEndian = decodeIsBigEndian(message.message())
        break
      case 19:
        session.divPrecisionIncrement = Math.min(message.uint64(), 30)
        break
      case 20:
        channels.push(decodeChannel(message.message()))
        break
      default:
        skipField(message, 'DAGRequest')
    }
  }
  const all = executors.map(openExecutor)
  const indexSide = indexSideOf(all, channels)
  const [first, ...rest] = indexSide ?? all
  if (first === undefined) throw new PlanError('the plan has no list of executors; a tree of executors is for TiFlash')
  const zone = zoneOf(session)
  const steps = rest.map(executor => decodeStep(executor, zone))
  const scan = scans?.get(executors[0]!.encoded, () => decodeScan(first)) ?? decodeScan(first)
  return {
    plan: { session, scan, steps, outputOffsets: channels[0]?.outputOffsets ?? outputOffsets },
    usesChunks: wantsChunks && !isBigEndian,
    wantsRangeCounts,
    wantsSummaries,
    executorCount: all.length,
    isIndexSide: indexSide !== undefined,
  }
}

function decodeIsBigEndian(layout: MessageReader): boolean {
  let isBigEndian = false
  while (layout.next()) {
    if (layout.field === 1) isBigEndian = enumOf(layout, 'Endian', 1) === 1
    else skipField(layout, 'ChunkMemoryLayout')
  }
  return isBigEndian
}

interface Channel {
  executorAt: number
  readonly outputOffsets: number[]
}

function decodeChannel(message: MessageReader): Channel {
  const channel: Channel = { executorAt: 0, outputOffsets: [] }
  while (message.next()) {
    if (message.field === 1) channel.executorAt = message.int32()
    else if (message.field === 2) message.appendInts(channel.outputOffsets)
    else skipField(message, 'IntermediateOutputChannel')
  }
  return channel
}

/**
 * An IndexLookUp may return any index entry in place of its row, and TiDB then reads the row itself. karst returns all entries so, and
 * the table scan and the executors above it get no rows.
 * @returns the executors that produce the entries; undefined if the plan has no IndexLookUp @throws PlanError
 */
function indexSideOf(
  executors: readonly OpenedExecutor[],
  channels: readonly Channel[],
): readonly OpenedExecutor[] | undefined {
  const at = executors.findLastIndex(({ type }) => type === ExecType.indexLookUp)
  const stray = executors.findIndex(({ parentAt }, own) => (parentAt ?? own + 1) !== (own === at - 2 ? at : own + 1))
  if (stray >= 0)
    throw new PlanError(`the parent_idx of executor ${stray} is not supported: only an IndexLookUp has two children`)
  if (at < 0 && channels.length === 0) return undefined
  if (channels.length !== 1 || channels[0]!.executorAt !== at) {
    throw new PlanError(
      `the plan has ${channels.length} intermediate output channels: it needs one for an IndexLookUp, and no others`,
    )
  }
  if (executors[0]?.type !== ExecType.indexScan || executors[at - 1]?.type !== ExecType.tableScan) {
    throw new PlanError('an IndexLookUp needs an index scan under its first child, and a table scan as its second')
  }
  for (const { body } = executors[at]!; body.next();) skipField(body, 'IndexLookUp')
  return executors.slice(0, at - 1)
}
