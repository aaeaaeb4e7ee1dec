import { logIndex } from '../common/ids.js'
import type { RaftLog } from '../engine/api.js'
import { EntryType } from '../raft/types.js'
import { hasFloor } from '../wire/features.js'
import { ClusterState } from './core/cluster-state.js'
import { decodeProposal } from './core/commands.js'
import { loadStateRecord, pdRegionId } from './group/raft-storage.js'

const batchBytesMax = 1 << 20

/**
 * What a member that has not started knows of its cluster: its saved state, with the later entries of its log applied until it has the
 * floor, even those that are not committed. The etcd keys are left as they were saved. Nothing may be served from it.
 * @throws StorageError if what it reads is damaged, OutdatedError if that needs a newer build
 */
export function loadStoredState(raftLog: RaftLog): ClusterState {
  const record = loadStateRecord(raftLog)
  const state = record === undefined ? new ClusterState() : ClusterState.decode(record.data)
  const end = logIndex((raftLog.region(pdRegionId)?.lastIndex ?? 0) + 1)
  for (let next = logIndex((record?.index ?? 0) + 1); next < end && !hasFloor(state.features);) {
    for (const { index, type, data } of raftLog.entries(pdRegionId, next, end, batchBytesMax)) {
      next = logIndex(index + 1)
      if (type !== EntryType.Normal || data.length === 0) continue
      const { command } = decodeProposal(data)
      if (command.kind !== 'etcd') state.apply(command)
    }
  }
  return state
}
