/** `diagnosticspb`, from which TiDB fills CLUSTER_LOG, CLUSTER_LOAD, CLUSTER_HARDWARE and CLUSTER_SYSTEMINFO. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import {
  LogLevel,
  LogTarget,
  ServerInfoType,
  type DiagnosticsService,
  type LogMessage,
  type SearchLogRequest,
  type SearchLogResponse,
  type ServerInfoItem,
} from '../../kvproto/generated/diagnosticspb.js'
import { CallError, Status, type CallContext, type ResponseStream } from '../../gateway/grpc/call.js'
import type { GrpcServer } from '../../gateway/grpc/grpc-server.js'
import { isFromLoopback } from '../../transport/auth/loopback.js'
import { hostOf } from '../../runtime/network/advertise.js'
import { hostList } from '../../runtime/network/host-list.js'
import { hardwareInfo, loadInfo, systemInfo } from './host-info.js'
import { linesOf, logFiles, parseLine } from './log-lines.js'
import type { RecentLog } from './recent-log.js'

export interface DiagnosedNode {
  /** The node's data folder; undefined if its data is in memory. */
  readonly folder: string | undefined
  readonly adminHosts: readonly string[]
  /** The node's log file; '' if it logs elsewhere. */
  readonly logFile: () => string
  readonly recentLog: Pick<RecentLog, 'lines'>
}

export const diagnosticsLimits = { callsMax: 16, patternsMax: 64, patternLengthMax: 4_096 } as const
const batchLength = 64 << 10
/** A log search yields to the event loop after this long. */
const sliceMs = 2
const levels = { debug: LogLevel.Debug, info: LogLevel.Info, warn: LogLevel.Warn, error: LogLevel.Error } as const

export function addDiagnostics(server: GrpcServer, node: DiagnosedNode): GrpcServer {
  const isAdminHost = hostList(node.adminHosts)
  let calls = 0
  /** Runs a diagnostics call if it is an admin's and within the concurrency limit. Under TLS the server has already checked the role. */
  const admit = async <T>(call: CallContext, run: () => Promise<T>): Promise<T> => {
    const host = hostOf(call.remote)
    if (
      call.identity === undefined &&
      !isAdminHost(host) &&
      !isFromLoopback(host, name => call.metadata(name) !== undefined)
    ) {
      throw new CallError(
        Status.PERMISSION_DENIED,
        `diagnostics are for admins: call from loopback, or list ${host} in security.admin-hosts`,
      )
    }
    try {
      if (++calls <= diagnosticsLimits.callsMax) return await run()
      throw new CallError(
        Status.RESOURCE_EXHAUSTED,
        `${diagnosticsLimits.callsMax} diagnostics calls are running: try again later`,
      )
    } finally {
      calls--
    }
  }
  server.add<DiagnosticsService>(
    'diagnosticspb.Diagnostics',
    {
      server_info: ({ tp }, { call }) => admit(call!, async () => ({ items: await serverInfo(node, tp) })),
    },
    {
      search_log: (request, stream) => admit(stream.call, () => searchLog(node, request, stream)),
    },
  )
  return server
}

async function serverInfo({ folder }: DiagnosedNode, type: number): Promise<ServerInfoItem[]> {
  const readers = new Map<number, () => Promise<ServerInfoItem[]>>([
    [ServerInfoType.HardwareInfo, () => hardwareInfo(folder)],
    [ServerInfoType.SystemInfo, systemInfo],
    [ServerInfoType.LoadInfo, loadInfo],
  ])
  const chosen = [...readers].filter(([one]) => type === ServerInfoType.All || type === one)
  if (chosen.length === 0) throw new CallError(Status.INVALID_ARGUMENT, `tp is ${type}, and must be 0 to 3`)
  return (await Promise.all(chosen.map(([, read]) => read()))).flat()
}

/** Compiles the search patterns with RE2, which has TiDB's syntax and runs in linear time. */
async function matcherOf(patterns: readonly string[]): Promise<(message: string) => boolean> {
  const { patternsMax, patternLengthMax } = diagnosticsLimits
  if (patterns.length > patternsMax || patterns.some(({ length }) => length > patternLengthMax)) {
    throw new CallError(
      Status.INVALID_ARGUMENT,
      `a search can have ${patternsMax} patterns of ${patternLengthMax} characters each`,
    )
  }
  const { RE2JS } = await import('re2js')
  try {
    const compiled = patterns.map(pattern => RE2JS.compile(pattern))
    return message => compiled.every(one => one.matcher(message).find())
  } catch (error) {
    throw new CallError(Status.INVALID_ARGUMENT, `a pattern is invalid: ${(error as Error).message}`)
  }
}

async function searchLog(
  node: DiagnosedNode,
  request: SearchLogRequest,
  stream: ResponseStream<SearchLogResponse>,
): Promise<void> {
  const startMs = Number(request.startTime)
  const endMs = Number(request.endTime) || Infinity
  // Slow requests are events of the ordinary log.
  const matches = await matcherOf(
    request.target === LogTarget.Slow ? [...request.patterns, ' request\\.slow '] : request.patterns,
  )
  const files = await logFiles(node.logFile())
  const wanted = new Set(request.levels)
  // Allow a margin, because a file's modification time can be coarser than the times of its lines.
  const paths = files.filter(({ modifiedMs }) => modifiedMs + 2_000 >= startMs).map(({ path }) => path)
  let messages = [] as LogMessage[]
  let length = 0
  let sliceEndMs = 0
  for await (const line of files.length > 0 ? linesOf(paths) : node.recentLog.lines()) {
    if (performance.now() > sliceEndMs) sliceEndMs = await nextTurn().then(() => performance.now() + sliceMs)
    if (stream.call.isEnded) return
    const entry = parseLine(line)
    if (entry === undefined || entry.timeMs < startMs || entry.timeMs > endMs) continue
    if ((wanted.size > 0 && !wanted.has(levels[entry.level])) || !matches(entry.message)) continue
    messages.push({ time: BigInt(entry.timeMs), level: levels[entry.level], message: entry.message })
    if ((length += line.length) < batchLength) continue
    await stream.send({ messages })
    ;[messages, length] = [[], 0]
  }
  if (messages.length > 0) await stream.send({ messages })
}
