/**
 * Release 0.3.0 marks an unfinished restore with *checkpoints* instead of a record: the first commit timestamp under `CLUSTER/TS/ts`,
 * beside a key for each finished file. The command that takes such a restore over writes a record, and deletes them when it ends.
 */
import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { RestoreRecord } from '../../meta/files/restore-record.js'
import { nameOf } from '../catalog.js'
import type { ClusterLink } from '../cluster-link.js'
import { restorePrefix } from '../spaces.js'

const firstTsKey = new RegExp(`^${restorePrefix}(\\d+)/(\\d+)/ts$`)

/** The record that the checkpoints stand for, if there are any. They do not name the location. */
export async function recordOfCheckpoints({ metadata }: ClusterLink): Promise<RestoreRecord | undefined> {
  for await (const { key, value } of metadata.scan({ prefix: restorePrefix })) {
    const [, clusterId, ts] = firstTsKey.exec(fromUtf8(key)) ?? []
    if (clusterId === undefined || ts === undefined) continue
    return { clusterId, ts, name: nameOf(BigInt(ts) as Ts), location: 'LOCATION', firstTs: fromUtf8(value), run: '' }
  }
  return undefined
}

/** Their keys start with a digit, and the record's does not. */
export async function deleteCheckpoints({ metadata }: ClusterLink): Promise<void> {
  await metadata.deleteRange({ start: `${restorePrefix}0`, end: `${restorePrefix}:` })
}
