/**
 * Which objects of a listing may be archived. A listing shows only the storage class, which stays the same while S3 has a restored copy,
 * and which other servers may use for objects that they can read. So each of these objects needs a request of its own.
 */
import type { _Object as ListedObject } from '@aws-sdk/client-s3'

/** `head` is for Intelligent-Tiering, where a read would move the object back to the most expensive tier. */
export type ArchiveProbe = 'read' | 'head'

/** Intelligent-Tiering archives an object after at least 90 days without access. This leaves room for a wrong clock. */
const tieringMsMin = 80 * 86_400_000

/** @returns undefined if the object can be read at once */
export function archiveProbeOf({ StorageClass, LastModified }: ListedObject, nowMs: number): ArchiveProbe | undefined {
  if (StorageClass === 'GLACIER' || StorageClass === 'DEEP_ARCHIVE') return 'read'
  const isOld = nowMs - (LastModified?.getTime() ?? 0) >= tieringMsMin
  return StorageClass === 'INTELLIGENT_TIERING' && isOld ? 'head' : undefined
}
