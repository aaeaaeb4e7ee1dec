/**
 * PD's part of the fence against a restore's late requests (docs/design/ingest.md#late-requests). It decides which command may write,
 * and closes the keyspaces that the mark names.
 */
import type { ServerError } from '../../common/errors.js'
import { utf8 } from '../../common/encoding/bytes.js'
import { err, ok } from '../../common/result.js'
import { markOf, restoreLost, restoreRecordKey } from '../../meta/files/restore-record.js'
import { followMark, mayWrite } from '../../meta/restore-machine.js'
import type { RegistryChange } from '../../meta/registry.js'
import { etcdErrorOf } from '../../pd/backup-handlers.js'
import { CompareTarget } from '../../pd/core/etcd/types.js'
import { compareOf, putOp } from '../../pd/etcd/operations.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf, RpcHandler } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { restorePdWrites, type RestorePdWrite } from '../../wire/restore-writes.js'
import type { RegistryService } from './registry-service.js'

type Wrapped = RestorePdWrite | 'RestoreKeyspace' | 'StoreHeartbeat'

export class PdRestoreFence {
  readonly #node: MemberNode
  /** The restores' writes that have no response yet. Each connection's limit of requests in flight bounds them. */
  readonly #running = new Set<Promise<void>>()
  readonly #registry: RegistryService
  /** The revision of the closure that the stores have confirmed to this member. */
  #confirmed = 0
  #isFollowing = false

  constructor(node: MemberNode, registry: RegistryService) {
    this.#node = node
    this.#registry = registry
  }

  /** @returns the handlers that replace those of `inner`, and the fence's own */
  handlers(inner: HandlersOf<Wrapped>): HandlersOf<Wrapped | 'CheckRestore' | 'MarkRestore'> {
    const fenced = restorePdWrites.map(name => [name, this.#fenced(inner[name] as RpcHandler<RestorePdWrite>)])
    return {
      ...(Object.fromEntries(fenced) as HandlersOf<RestorePdWrite>),
      RestoreKeyspace: (request, respond, rpc) => {
        const drained: typeof respond = result => void this.#drain().then(() => respond(result))
        inner.RestoreKeyspace(request, request.action === 'resume' ? drained : respond, rpc)
      },
      StoreHeartbeat: (request, respond, rpc) => {
        // An earlier leader may have stopped between the mark and the registry, or have been of a release without closures.
        if (!this.#isFollowing && this.#obstacle === undefined && this.#closureChanges().length > 0) {
          this.#isFollowing = true
          void this.#followMark().finally(() => (this.#isFollowing = false))
        }
        const marked: typeof respond = result => {
          // A closure that is about to be deleted must not refuse clients once more.
          const keepsClosure = this.#closureChanges().every(({ value }) => value !== undefined)
          respond(result.ok ? ok({ ...result.value, keepsClosure }) : result)
        }
        inner.StoreHeartbeat(request, marked, rpc)
      },
      CheckRestore: ({ restoreRun }, respond) => {
        void this.#refusalOf(restoreRun).then(refusal => respond(refusal === undefined ? ok({}) : err(refusal)))
      },
      MarkRestore: (request, respond) => {
        void this.#mark(request)
          .catch((error: unknown) => err(etcdErrorOf(error)))
          .then(respond)
      },
    }
  }

  #fenced(handler: RpcHandler<RestorePdWrite>): RpcHandler<RestorePdWrite> {
    return (request, respond, rpc) => {
      if (request.restoreRun === undefined) return handler(request, respond, rpc)
      const denial = rpc.identity?.denial('a request with restoreRun')
      if (denial !== undefined) return respond(err({ kind: 'PermissionDenied', reason: denial }))
      const running = this.#refusalOf(request.restoreRun)
        .then(refusal =>
          refusal === undefined
            ? new Promise<RpcResult<RestorePdWrite>>(resolve => handler(request, resolve, rpc))
            : err(refusal),
        )
        .finally(() => this.#running.delete(running))
        .then(respond)
      this.#running.add(running)
    }
  }

  /** Waits for the writes that may have passed their check before a change of the command. */
  async #drain(): Promise<void> {
    await Promise.allSettled([...this.#running])
  }

  /** Why this member cannot decide now. */
  get #obstacle(): ServerError | undefined {
    const { leadership } = this.#node
    if (leadership === undefined) return this.#node.notLeader()
    const reason = 'PD waits for the stores to confirm that its data is current'
    return leadership.guard.isOpen ? undefined : { kind: 'ServerIsBusy', reason, backoffMs: 100 }
  }

  /** It reads after a quorum round, so a leader that was paused cannot admit a command that its successor has replaced. */
  async #refusalOf(run: number): Promise<ServerError | undefined> {
    const obstacle = this.#obstacle ?? (await this.#node.etcd.sync().then(() => this.#obstacle, etcdErrorOf))
    const { state } = this.#node
    return obstacle ?? (mayWrite(markOf(state), state.registry, run) ? undefined : restoreLost)
  }

  #closureChanges(): RegistryChange[] {
    const { registry, etcd } = this.#node.state
    return followMark(registry, etcd.history.get(restoreRecordKey)?.value)
  }

  /** Closes or opens the keyspaces. @returns why the connected stores do not have that yet */
  async #followMark(): Promise<ServerError | undefined> {
    const revisionNow = (): number => this.#node.state.registry.revisionOf('closure')
    if (this.#closureChanges().length === 0 && revisionNow() === this.#confirmed) return undefined
    let revision = 0
    const delivered = await this.#registry.change(registry => {
      const changes = this.#closureChanges()
      revision = changes.length > 0 ? registry.revision + 1 : revisionNow()
      return ok(changes)
    })
    const { leadership } = this.#node
    if (!delivered.ok) return delivered.error
    if (leadership === undefined) return this.#node.notLeader()
    const awaited = this.#registry.awaitedStores(leadership, delivered.value.unconfirmed)
    if (awaited.length === 0) this.#confirmed = revision
    const reason = `store ${awaited.join(', ')} has not confirmed which keyspaces are closed`
    return awaited.length === 0 ? undefined : { kind: 'ServerIsBusy', reason, backoffMs: 200 }
  }

  /** The key stays when the restore ends. Its revision so never returns to one that a delayed request names. */
  async #mark({ record, revision }: Requests['MarkRestore']): Promise<RpcResult<'MarkRestore'>> {
    const obstacle = this.#obstacle
    if (obstacle !== undefined) return err(obstacle)
    const node = this.#node
    const key = utf8(restoreRecordKey)
    const { succeeded } = await node.etcd.txn({
      compare: [compareOf({ key, target: CompareTarget.mod, modRevision: revision })],
      success: [putOp({ key, value: utf8(record) })],
      failure: [],
    })
    await this.#drain()
    const refusal = await this.#followMark()
    if (refusal !== undefined || node.leadership === undefined) return err(refusal ?? node.notLeader())
    return ok({
      isStored: succeeded,
      revision: BigInt(node.state.etcd.history.get(restoreRecordKey)?.modRevision ?? 0),
      // Commands of 0.8.0 read this.
      isFenced: true,
    })
  }
}
