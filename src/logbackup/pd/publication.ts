/**
 * Numbers the checkpoints of a write-once log. PD saves a checkpoint's contents before any store sees them, and begins the next one only
 * when a store has written it. So every store and every retry of this cluster writes the same file, and the numbers have no gap.
 */
import { toHex } from '../../common/encoding/bytes.js'
import type { Random } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { LogPublication, LogTask } from '../../wire/log-backup-messages.js'
import { isCheckpointDue } from '../format/continuous.js'

export const noPublication: LogPublication = {
  number: 0,
  id: '',
  previousId: '',
  checkpointTs: tsZero,
  heads: [],
  bases: [],
}

export const withoutLists = (publication: LogPublication): LogPublication => ({ ...publication, heads: [], bases: [] })

/** @param wantedTs  a caller waits for the location to reach it @returns undefined if none is due */
export function nextPublication(task: LogTask, wantedTs: Ts, random: Random): LogPublication | undefined {
  const { publication: last = noPublication, storedTs, checkpointTs, heads, bases = [], registryTs } = task
  if (storedTs < last.checkpointTs || checkpointTs <= last.checkpointTs) return undefined
  if (wantedTs <= last.checkpointTs && !isCheckpointDue(task, last.checkpointTs)) return undefined
  const ids = { id: toHex(random.bytes(8)), previousId: last.id }
  return { number: last.number + 1, ...ids, checkpointTs, heads, bases, registryTs }
}
