/** Reads and changes the task in PD's etcd store. */
import * as v from 'valibot'
import { ByteWriter } from '../../common/encoding/byte-codec.js'
import { fromUtf8, prefixEnd, textKey, utf8 } from '../../common/encoding/bytes.js'
import { count, recordOf, texts } from '../../common/encoding/json-shape.js'
import { parseJson } from '../../common/encoding/json.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { readU64, tsZero, writeU64 } from '../../common/keys/ts-codec.js'
import {
  compareOf,
  CompareTarget,
  deleteOp,
  putOp,
  spanOf,
  type Compare,
  type EtcdMember,
  type KeyValue,
  type RequestOp,
} from '../../pd/api.js'
import type { LogPublication } from '../../wire/log-backup-messages.js'
import { continuousTaskName, keyBytes, keysOfTask, progressKey, taskPrefix, writeOnceKey } from '../etcd-keys.js'
import type { Homes } from './homes.js'

/** An unsafe recovery, or the writes of a copy of the cluster, or of its original. */
export type EndCause = 'recovery' | 'copy'

/** PD's durable record of a task's progress. */
export interface Progress {
  readonly checkpointTs: Ts
  readonly fromTs: Ts
  /** The last `.meta` file of each store, by store id. */
  readonly heads: Readonly<Record<string, string>>
  /** Set once the log has ended for good. It is kept here, because `br log resume` deletes the keys of a pause. */
  readonly endReason?: string | undefined
  readonly endCause?: string | undefined
  /** See `LogTask`. */
  readonly bases: readonly string[]
  /** The newest of them whose manifest is written, or 0. */
  readonly baseTs: Ts
  /** The newest numbered checkpoint of a write-once log. The location has all earlier ones. */
  readonly publication?: LogPublication | undefined
  /** Where PD's members have run while the log was written. */
  readonly homes: Homes
}

const noProgress: Progress = {
  checkpointTs: tsZero,
  fromTs: tsZero,
  heads: {},
  bases: ['0'],
  baseTs: tsZero,
  homes: {},
}

const tsText = v.pipe(v.string(), v.regex(/^\d{1,19}$/))
export const isTsText = (text: unknown): text is string => v.is(tsText, text)

const storedTs = v.pipe(
  tsText,
  v.transform(text => BigInt(text) as Ts),
)
/** A field that is invalid counts as absent, so that it does not cost the checkpoint. */
const lenient = <Schema extends v.GenericSchema>(schema: Schema) => v.fallback(v.optional(schema), undefined)

/** Release 0.5.0 stores no `bases`. Up to 0.6.0 there is no `baseTs` and no `endCause`. */
const storedProgress = v.object({
  logId: v.string(),
  checkpointTs: storedTs,
  fromTs: storedTs,
  heads: recordOf(v.string()),
  endReason: lenient(v.string()),
  endCause: lenient(v.string()),
  bases: lenient(v.pipe(v.array(tsText), v.nonEmpty())),
  baseTs: lenient(storedTs),
  publication: lenient(
    v.object({
      number: count,
      id: v.string(),
      previousId: v.string(),
      checkpointTs: storedTs,
      heads: texts,
      bases: texts,
      registryTs: lenient(storedTs),
    }),
  ),
  homes: v.fallback(recordOf(v.string()), {}),
})

function rangeOf(name: string): { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array } {
  const key = keyBytes(name)
  return name.endsWith('/') ? { key, rangeEnd: prefixEnd(key) } : { key }
}

function read(etcd: EtcdMember, name: string): KeyValue[] {
  return etcd.state.history.range(spanOf({ rangeEnd: new Uint8Array(), ...rangeOf(name) }))
}

function putTs(name: string, ts: Ts): RequestOp {
  const value = new Uint8Array(8)
  writeU64(value, 0, ts)
  return putOp({ key: keyBytes(name), value })
}

/** Encodes a `brpb.StreamBackupError` without a store, and without loading the protobuf definitions. */
const failureOf = (atMs: number, reason: string): Uint8Array =>
  new ByteWriter('varint').u8(0x08).uint(atMs).u8(0x12).text('KV:LogBackup:Other').u8(0x1a).text(reason).finish()

/** One revision of the task. Its reads see this member's current state, and its writes fail once the task has changed. */
export class TaskRecord {
  readonly #etcd: EtcdMember
  readonly #definition: KeyValue
  readonly #keys: ReturnType<typeof keysOfTask>
  /** The progress as it was last parsed. It lists every store, and each store's request reads it several times. */
  #parsed: { readonly revision: bigint | undefined; readonly progress: Progress } | undefined
  readonly name: string

  private constructor(etcd: EtcdMember, definition: KeyValue) {
    this.#etcd = etcd
    this.#definition = definition
    this.name = textKey(definition.key).slice(taskPrefix.length)
    this.#keys = keysOfTask(this.name)
  }

  /** BR checks for another task before it writes its own. If two have raced, the later one waits for the end of the first. */
  static current(etcd: EtcdMember): TaskRecord | undefined {
    const [first] = read(etcd, taskPrefix).sort((left, right) => Number(left.createRevision - right.createRevision))
    return first && new TaskRecord(etcd, first)
  }

  /** Creates the task of `karst backup`. @returns false if the cluster has a task */
  static async create(etcd: EtcdMember, info: Uint8Array, isWriteOnce: boolean): Promise<boolean> {
    const keys = keysOfTask(continuousTaskName)
    const layout = isWriteOnce ? putOp({ key: keyBytes(writeOnceKey) }) : deleteOp(rangeOf(writeOnceKey))
    // TiDB's advancer follows every task, and needs TiDB's ranges for that.
    const ranges = ['mn', 'tu'].map(pair => putOp({ key: keyBytes(keys.ranges + pair[0]!), value: utf8(pair[1]!) }))
    const { succeeded } = await etcd.txn({
      compare: [compareOf(rangeOf(taskPrefix))],
      success: [putOp({ key: keyBytes(keys.info), value: info }), deleteOp(rangeOf(keys.pause)), layout, ...ranges],
      failure: [],
    })
    return succeeded
  }

  get revision(): bigint {
    return this.#definition.modRevision
  }
  get info(): Uint8Array {
    return this.#definition.value
  }
  get isContinuous(): boolean {
    return this.name === continuousTaskName
  }
  get isWriteOnce(): boolean {
    return this.isContinuous && read(this.#etcd, writeOnceKey)[0]?.modRevision === this.#definition.createRevision
  }
  get isCurrent(): boolean {
    return TaskRecord.current(this.#etcd)?.revision === this.revision
  }
  get isPaused(): boolean {
    return this.hasPauseKey || this.hasEnded
  }
  get hasPauseKey(): boolean {
    return read(this.#etcd, this.#keys.pause).length > 0
  }
  get hasEnded(): boolean {
    return this.progress.endReason !== undefined
  }
  get ranges(): KeyRange[] {
    const prefix = this.#keys.ranges
    return read(this.#etcd, prefix).map(({ key, value }) => ({ start: key.subarray(prefix.length), end: value }))
  }
  get failures(): Uint8Array[] {
    return read(this.#etcd, this.#keys.errors).map(({ value }) => value)
  }

  /** Identifies the log. `karst backup` may replace the credentials of its task, while a new definition from BR is a new task. */
  get #logId(): string {
    return String(this.isContinuous ? this.#definition.createRevision : this.revision)
  }

  get progress(): Progress {
    const [stored] = read(this.#etcd, progressKey)
    if (this.#parsed === undefined || this.#parsed.revision !== stored?.modRevision)
      this.#parsed = { revision: stored?.modRevision, progress: this.#parse(stored) }
    return this.#parsed.progress
  }

  #parse(stored: KeyValue | undefined): Progress {
    const parsed = stored && parseJson(fromUtf8(stored.value))
    const { success, output } = v.safeParse(storedProgress, parsed?.ok === true && parsed.value)
    if (!success || output.logId !== this.#logId) return noProgress
    const { logId: _logId, bases = [String(output.checkpointTs)], ...progress } = output
    return { ...progress, bases, baseTs: progress.baseTs ?? (BigInt(bases.at(-1)!) as Ts) }
  }

  /**
   * Also advances BR's global checkpoint, which only BR and TiDB read.
   * @returns false if the task or the progress has changed since this call
   */
  saveProgress(
    { checkpointTs, fromTs, heads, endReason, endCause, bases, baseTs, publication, homes }: Progress,
    more: readonly RequestOp[] = [],
  ): Promise<boolean> {
    const text = JSON.stringify({
      logId: this.#logId,
      checkpointTs: String(checkpointTs),
      fromTs: String(fromTs),
      heads,
      endReason,
      endCause,
      bases,
      baseTs: String(baseTs),
      ...(Object.keys(homes).length > 0 && { homes }),
      publication: publication && {
        ...publication,
        checkpointTs: String(publication.checkpointTs),
        registryTs: publication.registryTs?.toString(),
      },
    })
    const globalKey = `${this.#keys.checkpoints}central_global`
    const shown = read(this.#etcd, globalKey)[0]?.value
    const isBehind = shown?.length !== 8 || readU64(shown, 0) < checkpointTs
    const key = keyBytes(progressKey)
    return this.#write(
      [
        putOp({ key, value: utf8(text) }),
        ...(isBehind && checkpointTs > 0n ? [putTs(globalKey, checkpointTs)] : []),
        ...more,
      ],
      [compareOf({ key, target: CompareTarget.mod, modRevision: read(this.#etcd, progressKey)[0]?.modRevision ?? 0n })],
    )
  }

  /**
   * Stops the checkpoint for good, and shows BR a task that has failed. The first reason stays.
   * @returns false if the task or the progress has changed since this call
   */
  end(reason: string, cause: EndCause | undefined, atMs: number): Promise<boolean> {
    const { endReason = reason, endCause = this.hasEnded ? undefined : cause } = this.progress
    return this.saveProgress({ ...this.progress, endReason, endCause }, [
      putOp({ key: keyBytes(this.#keys.pause) }),
      putOp({ key: keyBytes(`${this.#keys.errors}0`), value: failureOf(Math.floor(atMs), endReason) }),
    ])
  }

  saveStoredTs(storeId: number, ts: Ts): Promise<boolean> {
    return this.#write([putTs(`${this.#keys.storageCheckpoints}${storeId}`, ts)])
  }

  /** @param failure  `brpb.StreamBackupError` */
  pause(storeId: number, failure: Uint8Array): Promise<boolean> {
    return this.#write([
      putOp({ key: keyBytes(this.#keys.pause) }),
      putOp({ key: keyBytes(`${this.#keys.errors}${storeId}`), value: failure }),
    ])
  }

  resume(info: Uint8Array): Promise<boolean> {
    const { pause, errors } = this.#keys
    return this.#write([
      putOp({ key: this.#definition.key, value: info }),
      ...[pause, errors].map(name => deleteOp(rangeOf(name))),
    ])
  }

  remove(): Promise<boolean> {
    return this.#write([...Object.values(this.#keys), progressKey, writeOnceKey].map(name => deleteOp(rangeOf(name))))
  }

  /** @returns false if the task has changed */
  async #write(success: readonly RequestOp[], conditions: readonly Compare[] = []): Promise<boolean> {
    const { key, modRevision } = this.#definition
    const compare = [compareOf({ key, target: CompareTarget.mod, modRevision }), ...conditions]
    return (await this.#etcd.txn({ compare, success, failure: [] })).succeeded
  }
}
