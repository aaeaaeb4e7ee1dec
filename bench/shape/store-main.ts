/**
 * The process of the measured store: a `karst store` whose engine is scaled down, which no flag or setting can do.
 * Its arguments are a JSON object of settings, and the scale.
 * It answers its parent's calls to `probes`, and exits with its parent.
 */
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cf, type Engine, type EngineStats, type RaftLog } from '../../src/engine/api.js'
import { afterVersions } from '../../src/mvcc/keys.js'
import { LiveConfig } from '../../src/config/live.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { openStoreOnDisk } from '../../src/datadir/storage.js'
import { openClusterSecret } from '../../src/security/cluster-secret.js'
import { createLog } from '../../src/runtime/process/logging.js'
import { runNode } from '../../src/server/process/run-node.js'
import { tuneStoreProcess } from '../../src/server/process/store-tuning.js'
import { StoreNode } from '../../src/server/store/store-node.js'
import { storeLimits } from '../../src/store/config.js'
import { backlogLimits } from '../../src/store/context/compaction-backlog.js'
import type { Settings } from './scale.js'

const stallSampleMs = 10
const stalls = monitorEventLoopDelay({ resolution: stallSampleMs })
const values = mustLoadConfig(storeSchema, { flags: {}, keys: JSON.parse(process.argv[2]!) as Settings })
const scale = Number(process.argv[3])
const config = new LiveConfig(values)
const settings = storeSettings(values)
let engine: Engine
let raftLog: RaftLog
let node: StoreNode

const fromHex = (key: string): Uint8Array => Buffer.from(key, 'hex')

/** Keys are engine keys in hex. */
const probes = {
  stats: (): EngineStats => engine.stats(),
  logAppendedBytes: (): number => raftLog.space.appendedBytes,
  metric: (name: string): number => node.store!.metrics()[name]!,
  configure: (changes: Settings): void => config.set(changes, false),
  /** The longest stall since the last call. */
  takeStallMs: (): number => {
    const longestMs = Math.max(0, stalls.max / 1e6 - stallSampleMs)
    stalls.reset()
    return longestMs
  },
  versions: (key: string): Promise<number> =>
    new Promise((resolve, reject) => {
      const range = { start: fromHex(key), end: afterVersions(fromHex(key)) }
      engine.scanLater({ cf: Cf.Write, ...range, rowsMax: 16, bytesMax: 1 << 20 }, result =>
        result.ok ? resolve(result.value.rows.length) : reject(result.error),
      )
    }),
}

export type Probes = typeof probes

export interface ProbeCall {
  readonly name: keyof Probes
  readonly args: readonly unknown[]
}

// These thresholds in bytes have no setting.
Object.assign(storeLimits, { expiredBytesMin: storeLimits.expiredBytesMin / scale })
Object.assign(backlogLimits.ingestWait, { bytesMin: backlogLimits.ingestWait.bytesMin / scale })
Object.assign(backlogLimits.apply, { debtBytesMin: backlogLimits.apply.debtBytesMin / scale })

process.on('disconnect', () => process.exit(1))
let answered = Promise.resolve()
process.on('message', ({ name, args }: ProbeCall) => {
  answered = answered.then(async () => {
    process.send!({ value: await (probes[name] as (...all: readonly unknown[]) => unknown)(...args) })
  })
})
tuneStoreProcess().onReady()
stalls.enable()
// The monitor records nothing before its first sample, and would miss the stall of opening the engine.
await sleep(2 * stallSampleMs)
const log = createLog(config.log)
const exitCode = await runNode({
  log,
  config,
  stopWithStdin: false,
  create: onFatal =>
    (node = new StoreNode({
      name: 'store',
      settings,
      log,
      secret: openClusterSecret(settings.clusterSecretFile),
      config,
      onFatal,
      openStorage: async (_env, onDiskError) => {
        const storage = await openStoreOnDisk(settings.dataDir, { ...settings, scale }, onDiskError)
        engine = storage.engine
        raftLog = storage.raftLog
        return storage
      },
    })),
  onReady: () => process.send!({}),
})
process.exit(exitCode)
