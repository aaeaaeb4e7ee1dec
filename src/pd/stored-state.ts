import { logIndex } from '../common/ids.js'
import { LogStateKind } from '../engine/api.js'
import type { RaftLog } from '../engine/api.js'
import { EntryType } from '../raft/types.js'
import { ClusterState } from './core/cluster-state.js'
import { decodeProposal } from './core/commands.js'
import { decodeStateRecord, pdRegionId } from './group/raft-storage.js'

const batchBytesMax = 1 << 20

/**
 * What a member that has not started knows of its cluster: its saved state, with all later entries of its log applied, even those that
 * are not committed. The etcd keys are left as they were saved. Nothing may be served from it.
 * @throws StorageError if the log is unreadable, OutdatedError if it needs a newer build
 */
export function loadStoredState(raftLog: RaftLog): ClusterState {
  const bytes = raftLog.state(pdRegionId, LogStateKind.Region)
  const record = bytes === undefined || bytes.length === 0 ? undefined : decodeStateRecord(bytes)
  const state = record === undefined ? new ClusterState() : ClusterState.decode(record.data)
  const end = logIndex((raftLog.region(pdRegionId)?.lastIndex ?? 0) + 1)
  for (let next = logIndex((record?.index ?? 0) + 1); next < end; ) {
    for (const { index, type, data } of raftLog.entries(pdRegionId, next, end, batchBytesMax)) {
      next = logIndex(index + 1)
      if (type !== EntryType.Normal || data.length === 0) continue
      const { command } = decodeProposal(data)
      if (command.kind !== 'etcd') state.apply(command)
    }
  }
  return state
}
