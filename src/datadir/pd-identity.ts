import { join } from 'node:path'
import * as v from 'valibot'
import { NewerFormatError } from '../common/encoding/byte-codec.js'
import { fromUtf8, utf8 } from '../common/encoding/bytes.js'
import { count, parseJsonAs, recordOf, texts, type JsonOf } from '../common/encoding/json-shape.js'
import { regionId, type StoreId } from '../common/ids.js'
import { LogStateKind, type LogBatch, type RaftLog } from '../engine/api.js'
import { ClusterState } from '../pd/core/cluster-state.js'
import { loadStateRecord } from '../pd/group/raft-storage.js'
import { refuseNewerIdentity, tooNewError } from '../runtime/files/data-version.js'
import { readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { LogStorage } from './storage.js'

/** The nodes that a member last reported its syncs to. A start asks them before it replays the log. */
const memberWitnesses = v.object({
  clusterId: v.string(),
  generation: v.number(),
  members: v.array(v.object({ memberId: v.number(), address: v.string() })),
  stores: v.array(v.object({ storeId: v.custom<StoreId>(Number.isSafeInteger), address: v.string() })),
})
export type MemberWitnesses = JsonOf<typeof memberWitnesses>

/** A PD member's identity. The record in its Raft log is authoritative, and PD.json is a readable copy. */
const pdIdentity = v.object({
  format: v.literal(1),
  name: v.string(),
  /** The member's id; 0 until it has been given one. Until then it takes no part in Raft and has promised nothing. */
  memberId: count,
  /** The names of all members at this member's first start. */
  members: texts,
  /** A token that is generated once per folder. Folders from older versions have none, but they have a history. */
  token: v.exactOptional(v.number()),
  /** The tokens of the folders that founded the group with this one, by member name. */
  tokens: v.exactOptional(recordOf(v.number())),
  /** The incarnation and addresses of the latest start. If the member still responds there, this folder is a copy. */
  life: v.exactOptional(v.number()),
  addresses: v.exactOptional(texts),
  /** For a member that joined later: the founding members, and the members' addresses at the time. */
  founderIds: v.exactOptional(v.array(v.number())),
  peers: v.exactOptional(v.array(v.object({ name: v.string(), memberId: v.number(), peerUrls: texts }))),
  witnesses: v.exactOptional(memberWitnesses),
  /** How the member found out, while it ran, that it is an earlier copy of itself. */
  revertEvidence: v.optional(v.string()),
  /** The last incarnation that was started with `--accept-data-loss`. */
  lossAcceptedBy: v.optional(v.number()),
})
export type PdIdentity = JsonOf<typeof pdIdentity>

const ownRecord = regionId(0)

/** Loads and saves a member's identity, in both the Raft log and PD.json. */
export class PdIdentityKeeper {
  readonly #storage: LogStorage
  readonly #path: string | undefined

  constructor(storage: LogStorage) {
    this.#storage = storage
    this.#path = storage.folder === undefined ? undefined : join(storage.folder, 'PD.json')
  }

  /**
   * Refuses a member whose log is gone, because it would vote twice and reissue ids and timestamps.
   * @param own  the configured name and members; without `members`, any list in the folder is accepted
   * @returns undefined for a new folder
   * @throws StartupError
   */
  load(own: { readonly name: string; readonly members: readonly string[] | undefined }): PdIdentity | undefined {
    const { raftLog, folder } = this.#storage
    refuseNewerPdState(raftLog)
    const bytes = raftLog.state(ownRecord, LogStateKind.Store)
    const record =
      bytes === undefined || bytes.length === 0
        ? undefined
        : parse(fromUtf8(bytes), 'the identity record of the raft log')
    const text = this.#path === undefined ? undefined : readFileIfThere(this.#path)
    const file = text === undefined ? undefined : parse(text, this.#path ?? '', restoreFile)
    if (record === undefined && file !== undefined) {
      throw new StartupError(
        'dataDirDamaged',
        `${this.#path} names PD member ${file.name}, but the raft log beside it is empty: this ` +
          `member has lost its Raft state. Restore its data folder${howToGoOn(file)}`,
      )
    }
    const known = record ?? file
    if (known === undefined) return undefined
    if (known.name !== own.name) {
      throw new StartupError(
        'dataDirForeign',
        `${folder} belongs to PD member ${known.name}, not ${own.name}: check --name and --data-dir`,
      )
    }
    if (own.members !== undefined && known.members.length > 0 && known.members.join() !== own.members.join()) {
      throw new StartupError(
        'config',
        `${folder} was made for the members ${known.members.join(', ')}, but initial-cluster names ` +
          `${own.members.join(', ')}. ${known.memberId === 0 ? neverJoined : howToChangeMembers}`,
      )
    }
    if (file === undefined && known.memberId !== 0) this.#write(known)
    return known
  }

  /** Resolves when the identity is durable. @param more  adds records to write atomically with it */
  async save(identity: PdIdentity, more?: (batch: LogBatch) => void): Promise<void> {
    await this.saveRecord(identity, more)
    // No file is written before there is an id, because a file beside an empty log means lost state.
    if (identity.memberId !== 0) this.#write(identity)
  }

  /** Leaves out PD.json, whose write would block a running member. */
  async saveRecord(identity: PdIdentity, more?: (batch: LogBatch) => void): Promise<void> {
    const { raftLog } = this.#storage
    const batch = raftLog.batch()
    more?.(batch)
    batch.state(ownRecord, LogStateKind.Store, utf8(JSON.stringify(identity)))
    await new Promise<void>(resolve => {
      raftLog.append(batch, true, resolve)
    })
  }

  #write(identity: PdIdentity): void {
    if (this.#path !== undefined) writeFileDurably(this.#path, `${JSON.stringify(identity, undefined, 2)}\n`)
  }
}

/** Throws if a newer release wrote PD's saved state. It runs before the member writes a record or contacts another member. */
function refuseNewerPdState(raftLog: RaftLog): void {
  try {
    const record = loadStateRecord(raftLog)
    if (record !== undefined) ClusterState.decode(record.data)
  } catch (error) {
    throw error instanceof NewerFormatError ? tooNewError(error) : error
  }
}

const neverJoined = 'This member never joined them, so the folder holds no data: empty it, and start again.'
const howToChangeMembers =
  'Members cannot be changed this way: start with the same initial-cluster; `karst ctl member replace NAME` replaces a lost ' +
  'member, `karst pd --join` adds one.'
const restoreFile = '. Delete PD.json: the member restores it from its Raft log.'

const howToGoOn = ({ name, members }: PdIdentity): string =>
  members.length > 1
    ? `, or replace it: run \`karst ctl member replace ${name} --pd ADDRESSES\` against the other members, then start this one ` +
      'with an empty --data-dir.'
    : '. Without its data a sole member starts a new cluster, which the existing stores refuse to join. ' +
      '`karst ctl recover-pd` rebuilds PD ' +
      'from the stores, into an empty --data-dir.'

function parse(text: string, what: string, advice = ''): PdIdentity {
  refuseNewerIdentity(text, what)
  const parsed = parseJsonAs(pdIdentity, text)
  if (parsed.ok) return parsed.value
  throw new StartupError('dataDirDamaged', `${what} cannot be read: ${parsed.error}${advice}`)
}
