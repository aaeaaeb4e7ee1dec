/**
 * A store's part of the fence against a restore's late requests (docs/design/ingest.md#late-requests).
 *
 * The leader binds a restore's write to its term and to the region's permit, and only then checks the command with PD. The store tests
 * both again whenever it admits a proposal (store/context/requests.ts). So a write that PD has allowed is either in the Raft log before
 * the entry of a later DrainRestores, or is never applied. Nothing needs to be durable, because a restart ends the term.
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { err, ok } from '../../common/result.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { HandlersOf, RpcHandler } from '../../transport/api.js'
import { restoreStoreWrites, type RestoreStoreWrite } from '../../wire/restore-writes.js'

export interface RestoreFencePorts {
  readonly env: Env
  readonly store: Pick<RegionStore, 'observe' | 'read' | 'write'>
  readonly pd: Pick<PdClient, 'checkRestore'>
}

const refusalOf = (error: unknown): ServerError =>
  error instanceof PdRefusedError
    ? error.error
    : { kind: 'ServerIsBusy', reason: 'PD has not confirmed the restore', backoffMs: 100 }

export class StoreRestoreFence implements RegionObserver {
  readonly #ports: RestoreFencePorts
  /** One for each led region that has had a restore's write since it was last drained. */
  readonly #permits = new Map<RegionId, { isCancelled: boolean }>()

  constructor(ports: RestoreFencePorts) {
    this.#ports = ports
    ports.store.observe(this)
  }

  onFollowing(regionId: RegionId): void {
    this.#cancel(regionId)
  }

  /** A write that is cancelled fails with StaleCommand. Its command repeats it, and PD is asked again. */
  #cancel(regionId: RegionId): void {
    const permit = this.#permits.get(regionId)
    if (permit !== undefined) permit.isCancelled = true
    this.#permits.delete(regionId)
  }

  /** @returns the handlers that replace those of `inner`, and the fence's own */
  handlers(inner: HandlersOf<RestoreStoreWrite>): HandlersOf<RestoreStoreWrite | 'DrainRestores'> {
    const fenced = restoreStoreWrites.map(name => [name, this.#fenced(inner[name] as RpcHandler<RestoreStoreWrite>)])
    return {
      ...(Object.fromEntries(fenced) as HandlersOf<RestoreStoreWrite>),
      DrainRestores: ({ context }, respond) => {
        this.#cancel(context.regionId)
        // Once an empty write is visible, so is every earlier proposal, and no earlier leader can commit another.
        this.#ports.store.write(context, wholeRegion, emptyBytes, written => respond(written.ok ? ok({}) : written), {
          mayUseReserve: true,
        })
      },
    }
  }

  #fenced(handler: RpcHandler<RestoreStoreWrite>): RpcHandler<RestoreStoreWrite> {
    const { env, store, pd } = this.#ports
    return (request, respond, rpc) => {
      const { context } = request
      const { extras, regionId } = context
      if (extras?.restoreRun === undefined) return handler(request, respond, rpc)
      // Each such request costs PD a quorum round.
      const denial = rpc.identity?.denial('a request with restoreRun')
      if (denial !== undefined) return respond(err({ kind: 'PermissionDenied', reason: denial }))
      const { restoreRun } = extras
      store.read(context, wholeRegion, viewed => {
        if (!viewed.ok) return respond(viewed)
        const permit = this.#permits.get(regionId) ?? { isCancelled: false }
        this.#permits.set(regionId, permit)
        const bound = { ...request, context: { ...context, extras: { ...extras, term: viewed.value.term }, permit } }
        void pd
          .checkRestore(restoreRun)
          .then(() => undefined, refusalOf)
          .then(refusal => env.defer(() => (refusal ? respond(err(refusal)) : handler(bound, respond, rpc))))
      })
    }
  }
}
