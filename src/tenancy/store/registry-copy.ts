/**
 * A store's copy of the registry (meta/registry.ts). It is durable, so that a restarted store enforces it from its first
 * request on, and so that a lost PD can be rebuilt with it. The Raft log holds it in two records: a whole copy, and the changes since.
 * Most changes then write a few kilobytes, however large the registry is.
 */
import { Registry, type RegistrySource } from '../../meta/registry.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { regionId } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import { LogStateKind, type RaftLog } from '../../engine/api.js'
import type { RpcHandler } from '../../transport/api.js'

const storeRecord = regionId(0)
/** The whole copy is written again after this many changes. */
const tailMax = 128
/** No PD has this revision, so it responds with the whole registry. */
const unknownRevision = Number.MAX_SAFE_INTEGER

/** @throws StorageError('corruption') */
export function loadRegistry(log: RaftLog): Registry {
  let registry = new Registry()
  for (const kind of [LogStateKind.Registry, LogStateKind.RegistryTail]) {
    const bytes = log.state(storeRecord, kind)
    if (bytes !== undefined && bytes.length > 0) registry = registry.updated(bytes)
  }
  return registry
}

export class RegistryCopy implements RegistrySource {
  readonly #log: RaftLog
  readonly #listeners = new Set<() => void>()
  /** The revision of the whole copy in the log, once this process has written one. */
  #base: number | undefined
  #writes = 0
  #waiting: (() => void)[] = []
  registry: Registry
  /** PD has responded to this process. Until then the copy may lack changes that were made while the store was down. */
  isCurrent = false
  isClosureKept = true

  constructor(log: RaftLog) {
    this.#log = log
    this.registry = loadRegistry(log)
  }

  onRegistryChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => {
      this.#listeners.delete(listener)
    }
  }

  /** The revision for a heartbeat. A copy from before a restart may be of another history, as after a restore of disks. */
  get reported(): number | undefined {
    if (this.registry.revision === 0) return undefined
    return this.isCurrent ? this.registry.revision : unknownRevision
  }

  /** Takes the fields of the response to a heartbeat. */
  learn(update: Uint8Array | undefined, isClosureKept = true): void {
    if (update === undefined && this.isCurrent && isClosureKept === this.isClosureKept) return
    this.isCurrent = true
    this.isClosureKept = isClosureKept
    if (update !== undefined) {
      const before = this.registry
      this.registry = before.updated(update)
      if (this.registry !== before) this.#base = undefined
      this.#save()
    }
    for (const listener of [...this.#listeners]) listener()
  }

  #save(): void {
    const { registry } = this
    const tail = this.#base === undefined ? undefined : registry.since(this.#base)
    const batch = this.#log.batch()
    if (tail === undefined || tail.length > tailMax) {
      this.#base = registry.revision
      batch.state(storeRecord, LogStateKind.Registry, registry.encode())
      batch.state(storeRecord, LogStateKind.RegistryTail, emptyBytes)
    } else batch.state(storeRecord, LogStateKind.RegistryTail, registry.encode(this.#base))
    this.#writes++
    this.#log.append(batch, true, () => {
      if (--this.#writes === 0) for (const done of this.#waiting.splice(0)) done()
    })
  }

  /** @param refresh  sends a heartbeat, and calls back after its response or failure */
  syncHandler(refresh: (done: () => void) => void): RpcHandler<'SyncRegistry'> {
    return ({ revision }, respond) => {
      const isThere = (): boolean => this.isCurrent && this.registry.revision >= revision
      const confirm = (): void => {
        if (!isThere()) respond(err({ kind: 'ServerIsBusy', reason: 'PD has not sent the registry', backoffMs: 100 }))
        else if (this.#writes > 0) this.#waiting.push(confirm)
        else respond(ok({}))
      }
      if (isThere()) confirm()
      else refresh(confirm)
    }
  }
}
