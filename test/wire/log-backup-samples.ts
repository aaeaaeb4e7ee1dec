import { ts } from '../../src/common/ids.js'
import type { LogBackupRequests, LogBackupResponses, LogTask } from '../../src/wire/log-backup-messages.js'

const late = ts(1n << 60n)
const bytes = Uint8Array.of(1, 2)
const span = { start: Uint8Array.of(1), end: Uint8Array.of(2) }
const task: LogTask = {
  revision: 1n << 55n,
  name: 'task',
  info: bytes,
  ranges: [span],
  isPaused: true,
  checkpointTs: late,
  fromTs: ts(2n),
  storedTs: ts(3n),
  heads: ['one', 'two'],
  bases: [],
  registrySteps: [],
  isUnconfirmed: false,
}
const report = {
  incarnation: 2 ** 40,
  revision: 7n,
  startTs: late,
  flush: 9,
  head: 'one',
  storedTs: ts(3n),
  wantedTs: ts(4n),
  isOnlyChecking: false,
}
const synced = {
  flush: 9,
  head: 'one',
  wantedTs: late,
  writesCheckpoint: true,
  isBackingUp: true,
  defersSpans: true,
  takesPackedSpans: true,
}

export const logBackupRequests: { readonly [N in keyof LogBackupRequests]: readonly LogBackupRequests[N][] } = {
  SyncLogBackup: [
    { ...report, spans: [{ ...span, ts: late }], problem: 'why', failure: bytes },
    { ...report, spans: [], problem: '', failure: bytes, endReason: 'why', flushIntervalMs: 2_000 },
    { ...report, spans: [], problem: '', failure: bytes, packedFlush: 9, packedSpans: bytes, isOnlyChecking: true },
  ],
  ControlLogBackup: [
    {
      action: 'start',
      revision: 7n,
      info: bytes,
      startTs: late,
      wantedTs: ts(4n),
      baseTs: '7',
      isBasePending: true,
      isWriteOnce: true,
    },
  ],
}

export const logBackupResponses: { readonly [N in keyof LogBackupResponses]: readonly LogBackupResponses[N][] } = {
  SyncLogBackup: [
    { ...synced, task },
    { ...synced, task: undefined },
  ],
  ControlLogBackup: [
    { task, problems: ['why'], failures: [bytes], homes: [] },
    {
      task: {
        ...task,
        endReason: 'why',
        isUnconfirmed: true,
        bases: ['0', '7'],
        baseTs: ts(7n),
        endCause: 'copy',
        registryTs: ts(8n),
        registrySteps: ['{}'],
        publication: { number: 2, id: 'b', previousId: 'a', checkpointTs: late, heads: ['one'], bases: ['0'] },
      },
      problems: [],
      failures: [],
      recoveredMs: 5,
      tsoGapsMs: [1, 2],
      rewoundMs: 7,
      homes: ['1=home/0a'],
    },
  ],
}
