import { addBackupService, type BackupServiceOptions } from '../backup/backup-service.js'
import { addFeedService, type FeedSource } from '../cdc/feed-service.js'
import { addLogBackupService, type LogBackupServiceOptions } from '../backup/log-backup-service.js'
import type { ForwarderTls } from '../grpc/forwarder.js'
import { GrpcServer } from '../grpc/grpc-server.js'
import { defaultGrpcMemory, type GrpcMemory } from '../grpc/memory-limits.js'
import { ResponseBudget } from '../grpc/response-budget.js'
import { addImportService } from '../import/import-service.js'
import type { ImportPorts } from '../import/staging.js'
import { batchBytesMax } from './batch-commands.js'
import { ExpiredDeadlines } from './expired-deadlines.js'
import { StoreCalls } from './store-calls.js'
import { addTikvService, type TikvServiceOptions } from './tikv-service.js'

export interface StoreGrpcOptions
  extends TikvServiceOptions,
    BackupServiceOptions,
    Pick<LogBackupServiceOptions, 'logBackup'> {
  /** The dependencies of the ImportSST service. If absent, the port does not offer that service. */
  readonly imports?: ImportPorts
  /** The dependencies of the change feed. If absent, the port does not offer it. */
  readonly feed?: FeedSource
  /** The addresses at which the cluster's stores serve this port's key view. Calls are forwarded to these only. Default: none. */
  readonly storeAddresses?: () => Promise<readonly string[]>
  readonly memory?: GrpcMemory
  readonly tls?: ForwarderTls | undefined
}

/** The gRPC services that a store offers to TiKV's clients. */
export function storeServices(options: StoreGrpcOptions): GrpcServer {
  const { env, storeAddresses = () => Promise.resolve([]) } = options
  const { requestBytesMax, responseBytesMax } = options.memory ?? defaultGrpcMemory
  const calls = new StoreCalls(options)
  const deadlines = new ExpiredDeadlines(env.clock)
  const server = new GrpcServer(env, {
    responses: new ResponseBudget(env, responseBytesMax, responseBytesMax / 8),
    oversizedBytesMax: (batchBytesMax * 4) / 3,
    forwardTo: storeAddresses,
    tls: options.tls,
    onHealthCheck: client => deadlines.onHealthCheck(client),
  })
  addTikvService(server, calls, { ...options, deadlines }, requestBytesMax)
  if (options.imports !== undefined) addImportService(server, env, calls, options.imports)
  addBackupService(server, options)
  if (options.feed !== undefined) addFeedService(server, options, options.feed)
  addLogBackupService(server, options)
  return server
}
