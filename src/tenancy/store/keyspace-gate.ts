/**
 * Refuses requests for keyspaces that are not enabled, or that the restore of the cluster fills.
 * Both protocols reach the store through these handlers.
 *
 * Requests that only settle locks stay allowed. GC resolves the locks of all keyspaces, so one that refused them would stop GC for the
 * whole cluster. A disabled keyspace also belongs in a backup, and its removal has to delete it. Those tools mark their requests as
 * maintenance, and ingests and exports are for admins anyway.
 *
 * For a restored keyspace it also refuses snapshots from before the restore.
 */
import { Closure, closureText } from '../../meta/closure.js'
import { firstReadTimes } from '../../meta/histories.js'
import { lostNameText, unfinishedOf, unfinishedRestores } from '../../meta/keyspace-restores.js'
import { keyspaceIdOf, keyspacesOf, keyspacesOverlapping, type Keyspace } from '../../meta/keyspaces.js'
import type { Registry, RegistrySource } from '../../meta/registry.js'
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { err } from '../../common/result.js'
import type { Coprocessor } from '../../coprocessor/api.js'
import type { RpcHandler, RpcHandlerContext, RpcHandlers } from '../../transport/api.js'
import type { RequestContext, Requests, RpcName } from '../../wire/messages.js'
import { keyAt, keyFieldsOf, keyTest } from '../../wire/request-keys.js'
import { rowOf } from '../../wire/requests.js'

interface Closed {
  readonly keyspaces: ReadonlyMap<number, Keyspace>
  readonly closure: Closure | undefined
}
type Obstacle = Keyspace | 'closure'

/** TiDB's rows in API V2, whose codec has no prefix. */
const tidbRows = Uint8Array.of(0x74)

const isBeingReplaced = (registry: Registry, { id, name, state }: Keyspace): boolean =>
  state === 'disabled' &&
  unfinishedRestores(registry).some(one => one.closedId === id || (one.job.mode === 'fill' && one.name === name))

/** Whether another keyspace has the name by now, or may get it. */
const hasLostName = (registry: Registry, keyspace: Keyspace): boolean =>
  keyspace.state === 'tombstone' ||
  keyspace.state === 'removed' ||
  isBeingReplaced(registry, keyspace) ||
  lostNameText(registry, keyspace) !== undefined

export function closedText(registry: Registry, keyspace: Keyspace): string {
  const { id, name, state } = keyspace
  if (isBeingReplaced(registry, keyspace))
    return `keyspace "${name}" (${id}) is disabled while a restore replaces it: connect again when that has finished`
  const what = state === 'tombstone' ? 'is being removed' : state === 'removed' ? 'was removed' : `is ${state}`
  const advice = state === 'disabled' ? `: an admin can run \`karst ctl keyspace enable ${name}\`` : ''
  return `keyspace "${name}" (${id}) ${what}${advice}`
}

function restoreText(registry: Registry, keyspace: Keyspace): string | undefined {
  const own = unfinishedOf(registry, keyspace.id)
  return own ? `keyspace "${own.name}" (${keyspace.id}) is being restored` : lostNameText(registry, keyspace)
}

const closedAt = ({ keyspaces, closure }: Closed, key: Uint8Array): Obstacle | undefined =>
  closure?.has(key) === true ? 'closure' : keyspaces.get(keyspaceIdOf(key) ?? 0)

/** A range that covers several keyspaces passes over the removed ones, which have no rows. */
function closedInRange(
  { keyspaces: closed, closure }: Closed,
  start: Uint8Array,
  end: Uint8Array,
): Obstacle | undefined {
  if (closure?.overlaps(start, end) === true) return 'closure'
  const { only, includes } = keyspacesOverlapping(start, end)
  if (only !== undefined) return closed.get(only)
  if (includes === undefined) return undefined
  for (const keyspace of closed.values()) if (keyspace.state !== 'removed' && includes(keyspace.id)) return keyspace
  return undefined
}

/** @returns a function that finds the closed keyspace that a request would use; undefined if the request is always allowed */
function finderOf(name: RpcName): ((request: Requests[RpcName], closed: Closed) => Obstacle | undefined) | undefined {
  const { work, inClosedKeyspace } = rowOf(name)
  if (inClosedKeyspace === 'served') return undefined
  const start = keyFieldsOf(name, 'engineStart')[0]
  const end = keyFieldsOf(name, 'engineEnd')[0]
  if (start !== undefined && end !== undefined) {
    if (work === 'control') return undefined
    return (request, closed) => closedInRange(closed, keyAt(request, start), keyAt(request, end))
  }
  const search: { closed?: Closed; found?: Obstacle | undefined } = {}
  // Without its heartbeats, a transaction's locks expire, so that it cannot hold back GC.
  const hasClosedKey = keyTest(
    name,
    inClosedKeyspace === 'refused' ? ['data', 'start', 'lock'] : ['data', 'start'],
    key => {
      search.found = closedAt(search.closed!, key)
      return search.found !== undefined
    },
  )
  if (hasClosedKey === undefined) return undefined
  const [boundsField] = keyFieldsOf(name, 'engineBounds')
  return (request, closed) => {
    const bounds = (request as Readonly<Record<string, Uint8Array[] | undefined>>)[boundsField ?? ''] ?? []
    const inBounds = bounds.length === 0 ? undefined : closedInRange(closed, bounds[0]!, bounds.at(-1)!)
    if (inBounds !== undefined) return inBounds
    search.closed = closed
    return hasClosedKey(request) ? search.found : undefined
  }
}

const isMaintenance = (request: Requests[RpcName], { identity }: RpcHandlerContext): boolean =>
  (request as { readonly context?: RequestContext }).context?.extras?.isMaintenance === true &&
  identity?.allows('admin') !== false

/** The keyspace of a transactional read at the client's timestamp. */
const keyspaceOfRead: Partial<Record<RpcName, (request: never) => number | undefined>> = {
  KvGet: ({ keys: [key], obtainsTs }: Requests['KvGet']) => (obtainsTs === true ? undefined : key && keyspaceIdOf(key)),
  KvScan: ({ start, obtainsTs }: Requests['KvScan']) => (obtainsTs === true ? undefined : keyspaceIdOf(start)),
}

export class KeyspaceGate {
  readonly #source: RegistrySource
  #closed: Closed | undefined
  #firstReadTimes: ReadonlyMap<number, Ts> | undefined

  constructor(source: RegistrySource) {
    this.#source = source
    const update = (): void => {
      const { closed } = keyspacesOf(source.registry)
      const closure = Closure.of(source)
      this.#closed = closed.size === 0 && closure === undefined ? undefined : { keyspaces: closed, closure }
      const times = firstReadTimes(source.registry)
      this.#firstReadTimes = times.size === 0 ? undefined : times
    }
    source.onRegistryChange(update)
    update()
  }

  /** The keyspace may have been enabled while the store was down, so the refusal is final only once PD has confirmed the store's copy. */
  #refusalOf(obstacle: Obstacle): ServerError {
    const { isCurrent, registry } = this.#source
    const what = obstacle === 'closure' ? 'that the restore is unfinished' : `the state of keyspace "${obstacle.name}"`
    if (isCurrent === false) return { kind: 'ServerIsBusy', reason: `PD has not confirmed ${what}`, backoffMs: 100 }
    if (obstacle === 'closure') return { kind: 'InvalidArgument', reason: closureText }
    const reason = restoreText(registry, obstacle) ?? closedText(registry, obstacle)
    return { kind: 'InvalidArgument', reason, ...(hasLostName(registry, obstacle) && { code: 'KeyspaceReplaced' }) }
  }

  #snapshotRefusal(id: number | undefined, { ts, isolation }: Requests['KvGet']['at']): ServerError | undefined {
    const firstTs = id === undefined ? undefined : this.#firstReadTimes!.get(id)
    if (firstTs === undefined || ts >= firstTs || isolation === 'RC') return undefined
    const reason = `keyspace ${id!} was restored at ${firstTs}, so it has no snapshot at ${ts}: read at a later timestamp`
    return { kind: 'InvalidArgument', reason }
  }

  handlers<Handlers extends RpcHandlers>(handlers: Handlers): Handlers {
    const gated = (name: RpcName, handler: RpcHandler<RpcName>): RpcHandler<RpcName> => {
      const find = finderOf(name)
      const findRead = keyspaceOfRead[name]
      if (find === undefined) return handler
      return (request, respond, rpc) => {
        const keyspace = this.#closed && find(request, this.#closed)
        const refusal = keyspace
          ? this.#refusalOf(keyspace)
          : this.#firstReadTimes &&
            findRead &&
            this.#snapshotRefusal(findRead(request as never), (request as Requests['KvGet']).at)
        if (refusal === undefined || isMaintenance(request, rpc)) handler(request, respond, rpc)
        else respond(err(refusal))
      }
    }
    return Object.fromEntries(
      Object.entries(handlers).map(([name, run]) => [name, gated(name as RpcName, run as RpcHandler<RpcName>)]),
    ) as RpcHandlers as Handlers
  }

  /** All ranges of a query lie in the keyspace of its codec. */
  coprocessor(inner: Coprocessor): Coprocessor {
    return {
      run: (request, done, rpc) => {
        const { prefix } = request.codec.layout
        const id = keyspaceIdOf(prefix)
        const keyspace = this.#closed && closedAt(this.#closed, id === undefined ? tidbRows : prefix)
        const refusal = keyspace
          ? this.#refusalOf(keyspace)
          : this.#firstReadTimes && this.#snapshotRefusal(id, request.at)
        if (refusal === undefined) return inner.run(request, done, rpc)
        done(err(refusal))
        return () => undefined
      },
    }
  }
}
