import { readFileSync } from 'node:fs'
import type { Env } from '../../common/env.js'
import type { ListenerLimits } from '../../transport/incoming/admission.js'
import { StartupError } from './startup-error.js'

/** Table files hold at most this share of the limit (native/engine/table_files.h). The others are opened for each read. */
const tablesShare = 1 / 4
/** Descriptors for the runtime, the Raft log's newest segments, files being written, outgoing connections and the status server. */
const otherFiles = 96
/** gRPC clients get this share of the descriptors that are left for incoming connections. TiKV's clients open four to each store. */
const grpcShare = 1 / 4
const grpcConnectionsCap = 4_096
/** The listener closes while fewer descriptors than this are free. */
const freeFilesMin = 80
/** Headroom for connections that arrive faster than they are checked. */
const burstShare = 0.05
/** The minimum limit with which a node starts. With less it could serve no client. */
const filesMin = 200
/** An open-file limit that is enough for a few thousand clients and a few hundred table files. A lower limit causes a warning. */
const filesSafe = 4_096

/** The soft limit of open files of this process, or undefined where it cannot be read. */
export function openFilesMax(): number | undefined {
  try {
    const line = /^Max open files\s+(\d+|unlimited)/m.exec(readFileSync('/proc/self/limits', 'utf8'))
    if (line?.[1] === undefined) return undefined
    return line[1] === 'unlimited' ? Infinity : Number(line[1])
  } catch {
    return undefined
  }
}

const incomingMax = (filesMax: number): number => Math.floor(filesMax * (1 - tablesShare)) - otherFiles

/** The connection limit for one gRPC listener. */
export const grpcConnectionsMax = (filesMax: number | undefined): number =>
  Math.max(1, Math.min(grpcConnectionsCap, Math.floor(incomingMax(filesMax ?? Infinity) * grpcShare)))

/** The connection limit for the HTTP server. The descriptor reserve `otherFiles` covers the lower of its two values. */
export const httpConnectionsMax = (filesMax: number | undefined): number =>
  (filesMax ?? Infinity) >= 20_000 ? 512 : 64

/** The configured limits, lowered to what the open-file limit allows. */
export function connectionLimits(configured: ListenerLimits, filesMax: number | undefined): ListenerLimits {
  if (filesMax === undefined) return configured
  return {
    ...configured,
    connectionsMax: Math.max(
      1,
      Math.min(configured.connectionsMax, incomingMax(filesMax) - grpcConnectionsMax(filesMax)),
    ),
    filesMax: filesMax - Math.max(freeFilesMin, filesMax * burstShare),
  }
}

/** @throws StartupError('openFiles') */
export function checkOpenFiles(env: Env, configured: ListenerLimits, filesMax: number | undefined): void {
  if (filesMax === undefined) return
  if (filesMax < filesMin) {
    throw new StartupError(
      'openFiles',
      `this process may open ${filesMax} files, and a node needs at least ${filesMin}: raise it with ` +
        '`ulimit -n 65536`, or LimitNOFILE= in its systemd unit',
    )
  }
  if (filesMax >= filesSafe) return
  const { connectionsMax } = connectionLimits(configured, filesMax)
  env.log('warn', 'node.few-open-files', { limit: filesMax, advised: filesSafe, connections: connectionsMax })
}
