/** Has the replicas download the files of a backup themselves, and their leaders ingest them. */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KarstError } from '../client/errors.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { inKeyspace, keyspaceIdOf } from '../meta/keyspaces.js'
import type { BackupRange } from '../wire/bulk-messages.js'
import type { RpcResult } from '../wire/messages.js'
import { refusalCodeOf, type ClusterLink, type Leader } from './cluster-link.js'
import { storedFiles, type BackupFolder, type DataFile } from './format.js'
import type { IngestAttempts } from './ingest-attempts.js'
import type { Move } from './pieces.js'
import { reasonOf, type StoreAccess } from './store-access.js'

export interface DirectRestore {
  readonly link: ClusterLink
  readonly access: StoreAccess
  readonly folder: BackupFolder
  readonly attempts: IngestAttempts
  /** As in `Piece`. */
  readonly move?: Move | undefined
}

const retryMs = 200
/** The least time to wait for the followers' downloads after the leader's. A follower that is still not ready fetches the leader's file. */
const followersMsMin = 2_000

/** @returns false if the command has to send the file's rows itself. Some of them may have been ingested. @throws KarstError */
export async function ingestDirectly(direct: DirectRestore, file: DataFile, commitTs: Ts): Promise<boolean> {
  const { link, access } = direct
  if (access.stores === 0 || file.format !== 'sst') return false
  const files = storedFiles(file).map(({ sha256, storedBytes }) => ({
    sha256: Buffer.from(sha256, 'hex'),
    storedBytes,
  }))
  let start = encodeBytes(Buffer.from(file.firstKey, 'hex'))
  // The time limit starts at a region's first failure, because one download can take longer.
  for (let untilMs: number | undefined; ;) {
    const leader = await link.leaderOf(start)
    const range = {
      fileId: randomBytes(16),
      files,
      commitTs: file.kind === 'raw' ? tsZero : commitTs,
      start,
      end: leader.region.endKey,
    }
    const outcome = await ingestRange(direct, leader, range)
    if ('resume' in outcome) {
      if (outcome.resume === undefined) {
        await direct.attempts.finish()
        return true
      }
      start = outcome.resume
      untilMs = undefined
    } else if (outcome.isPassing && link.router.nowMs < (untilMs ??= link.router.nowMs + link.timeoutMs)) {
      await link.router.sleep(retryMs, undefined)
    } else {
      access.obstacle ??= `the leader of region ${leader.region.regionId} failed: ${outcome.failure}`
      return false
    }
  }
}

type Outcome = { readonly resume: Uint8Array | undefined } | { readonly failure: string; readonly isPassing: boolean }

function inFileKeys(range: Omit<BackupRange, 'context'>, { fromId, toId }: Move): Omit<BackupRange, 'context'> {
  const { start, end } = range
  const endsInside = end[0] === start[0] && keyspaceIdOf(end) === toId
  return {
    ...range,
    start: inKeyspace(start, fromId),
    end: endsInside ? inKeyspace(end, fromId) : emptyBytes,
    toKeyspace: toId,
  }
}

async function ingestRange(
  direct: DirectRestore,
  leader: Leader,
  range: Omit<BackupRange, 'context'>,
): Promise<Outcome> {
  const { move } = direct
  const staged = await stage(direct, leader, move === undefined ? range : inFileKeys(range, move))
  if (staged === undefined) return { failure: 'it did not respond', isPassing: true }
  if (!staged.ok) return { failure: reasonOf(staged.error), isPassing: staged.error.kind === 'ServerIsBusy' }
  const { failure, isEmpty, resume } = staged.value
  if (failure !== '') return { failure, isPassing: false }
  try {
    if (!isEmpty) await direct.attempts.ingest(range.start, range.fileId)
    return { resume: resume && (move === undefined ? resume : inKeyspace(resume, move.toId)) }
  } catch (error) {
    const code = refusalCodeOf(error)
    if (code === undefined || code === 'RestoreLost') throw error
    return { failure: (error as KarstError).message, isPassing: code === 'FileNotStaged' }
  }
}

/** @returns the leader's response */
async function stage(
  { link, access, folder }: DirectRestore,
  { region, storeId }: Leader,
  range: Omit<BackupRange, 'context'>,
): Promise<RpcResult<'StageBackup'> | undefined> {
  const target = await access.target(folder)
  const startedMs = link.router.nowMs
  const { regionId, epoch, peers } = region
  const calls = peers.map(peer =>
    link.callStoreById(
      peer.storeId,
      'StageBackup',
      {
        target,
        range: { ...range, context: { regionId, epoch, peerId: peer.peerId, timeoutMs: link.timeoutMs } },
      },
      target?.waitMs,
    ),
  )
  const staged = await calls[peers.findIndex(peer => peer.storeId === storeId)]
  const timer = new AbortController()
  const patience = sleep(Math.max(followersMsMin, link.router.nowMs - startedMs), undefined, { signal: timer.signal })
  await Promise.race([Promise.all(calls), patience]).finally(() => {
    timer.abort()
  })
  return staged
}
