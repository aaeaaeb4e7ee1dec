import type { Env } from '../../common/env.js'
import { queryHandler } from '../../coprocessor/query/handler.js'
import { CoprocessorService } from '../../coprocessor/service.js'
import { FeedConsumers } from '../../gateway/cdc/feed-consumers.js'
import type { HandlersOf } from '../../transport/api.js'
import type { ServedBy } from '../../wire/requests.js'
import type { Closers } from '../../runtime/process/closers.js'
import type { LiveConfig } from '../../config/live.js'
import type { StoreSettings } from '../../config/store-schema.js'
import { withEncryption } from '../../security/encryption/encryption-handler.js'
import { exportHandler } from '../../backup/export/export-handler.js'
import { Exporter } from '../../backup/export/exporter.js'
import { stageBackupHandler } from '../../backup/export/stage-backup.js'
import type { storeStorages } from '../../backup/external/store-storages.js'
import type { NodeTls } from '../../security/node-tls.js'
import { coprocessorLoad, processLoad } from '../../metrics/node-load.js'
import type { StoreStorage } from '../../datadir/storage.js'
import { unimplemented } from '../network/rpc-endpoint.js'
import { checkGrants } from '../../security/grant-checks.js'
import { scanPipeline } from '../requests/pipeline.js'
import type { StoreAssembly } from './store-assembly.js'
import { configureHandler } from '../../config/store-config.js'
import { feedLoad } from './subscription-list.js'
import { surveyHandler } from '../../recovery/store-survey.js'

/** A store's services that need worker threads or real files, and that the simulator therefore lacks. */
export interface ProcessServices {
  readonly coprocessor: CoprocessorService
  /** The coprocessor behind its wrappers. Requests use this. */
  readonly scans: ReturnType<typeof scanPipeline>
  readonly exports: Exporter
  readonly external: ReturnType<typeof storeStorages>
  readonly consumers: FeedConsumers
  readonly handlers: HandlersOf<Exclude<ServedBy<'storeProcess'>, 'ReportSynced'>>
}

interface Options {
  readonly env: Env
  readonly settings: StoreSettings
  readonly config: LiveConfig | undefined
  readonly tls: NodeTls | undefined
  readonly storage: StoreStorage
  readonly external: ProcessServices['external']
  readonly assembly: StoreAssembly
  readonly closers: Closers
}

export function openProcessServices(options: Options): ProcessServices {
  const { env, settings, config, tls, storage, external, assembly, closers } = options
  const coprocessor = new CoprocessorService({
    env,
    settings: settings.coprocessor,
    reads: () => assembly.txns,
  })
  closers.add(() => coprocessor.close())
  const scans = scanPipeline(assembly, coprocessor)
  assembly.latencies.load = () => ({
    process: processLoad(),
    coprocessor: coprocessorLoad(coprocessor.metrics()),
    feeds: feedLoad(assembly.changes),
  })
  const exports = new Exporter({
    knobs: env.knobs,
    settings: settings.backup,
    importBytesPerSecond: () => settings.raft.ingestBytesPerSecond,
    store: () => assembly.store,
    reads: () => assembly.txns,
  })
  closers.add(() => exports.close())
  const isInMemory = storage.folder === undefined
  const handlers: ProcessServices['handlers'] = {
    CheckGrants: checkGrants(tls),
    SurveyStore: surveyHandler(() => assembly.surveyed()),
    Query: queryHandler(scans),
    Export: exportHandler({ env, exports, external, storeId: () => assembly.identity?.storeId ?? 0, isInMemory }),
    StageBackup: stageBackupHandler({ env, external, ingests: () => assembly.store?.ingests, isInMemory }),
    Configure:
      config === undefined
        ? unimplemented('Configure')
        : withEncryption(storage.encryption, configureHandler(env, config)),
  }
  return { coprocessor, scans, exports, external, consumers: new FeedConsumers(), handlers }
}
