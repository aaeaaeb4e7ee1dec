/** A worker thread that extends systemd's timeouts while a recovery blocks the main thread and makes progress. */
import { workerData } from 'node:worker_threads'
import { notify } from '../../engine/native.js'
import { IoProgress } from './io-progress.js'

export interface RecoveryReporterData {
  readonly address: string
  readonly message: string
  readonly intervalMs: number
}

const { address, message, intervalMs } = workerData as RecoveryReporterData
const progress = new IoProgress(process.pid)
setInterval(() => {
  if (progress.hasAdvanced()) notify(address, message)
}, intervalMs)
