/**
 * Ends the change feeds of keyspaces that are not enabled. A disabled keyspace can return, so its consumers get an error that they retry.
 * A removal commits no deletes, so a consumer from before it would keep rows that are gone, and gets a final error. So does one
 * of a keyspace that a restore has replaced.
 */
import { Closure, closureText } from '../../meta/closure.js'
import { lostNameText } from '../../meta/keyspace-restores.js'
import { keyspacesOf, keyspacesOverlapping } from '../../meta/keyspaces.js'
import type { RegistrySource } from '../../meta/registry.js'
import type { Env } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import type { ChangeConsumer, ChangeSession, ChangeStream, StreamError, Subscription } from '../../txn/stream/api.js'
import { closedText } from './keyspace-gate.js'

interface Followed<Tag> {
  readonly keyspace: number
  readonly checkpointTs: Ts
  /** What the consumer holds. */
  readonly outer: Subscription<Tag>
}

function errorOf({ registry, isCurrent }: RegistrySource, id: number, checkpointTs: Ts): StreamError | undefined {
  const keyspace = keyspacesOf(registry).closed.get(id)
  if (keyspace === undefined) return undefined
  const lost = isCurrent === false ? undefined : lostNameText(registry, keyspace)
  if (lost !== undefined) return { kind: 'gap', cause: 'keyspace', reason: lost }
  const reason = closedText(registry, keyspace)
  if (keyspace.state === 'disabled') return { kind: 'busy', reason }
  // A feed of a wider range has to pass over the empty regions that a removed keyspace leaves.
  const isLater = keyspace.state === 'removed' && physicalOf(checkpointTs) >= (keyspace.stateChangedAt + 1) * 1_000
  return isLater ? undefined : { kind: 'gap', cause: 'keyspace', reason }
}

function gatedSession<Tag>(
  env: Env,
  source: RegistrySource,
  consumer: ChangeConsumer<Tag>,
  inner: ChangeSession<Tag>,
): ChangeSession<Tag> {
  /** The subscriptions that lie within one keyspace other than the default. */
  const followed = new Set<Followed<Tag>>()
  const check = (one: Followed<Tag>, error = errorOf(source, one.keyspace, one.checkpointTs)): void => {
    if (error === undefined || !followed.has(one)) return
    one.outer.close()
    consumer.onError(one.outer, error)
  }
  const unlisten = source.onRegistryChange(() => {
    for (const one of [...followed]) check(one)
  })
  return {
    subscribe: (request, tag) => {
      const { regionId, start, end, checkpointTs, isProgressOnly } = request
      const keyspace = keyspacesOverlapping(start, end).only ?? 0
      const isClosed = Closure.of(source)?.overlaps(start, end) === true
      if ((keyspace === 0 && !isClosed) || isProgressOnly === true) return inner.subscribe(request, tag)
      const error = isClosed
        ? ({ kind: 'busy', reason: closureText } as const)
        : errorOf(source, keyspace, checkpointTs)
      const subscription = error === undefined ? inner.subscribe(request, tag) : undefined
      const close = (): void => {
        followed.delete(one)
        subscription?.close()
      }
      const one: Followed<Tag> = { keyspace, checkpointTs, outer: { tag, regionId, close } }
      followed.add(one)
      if (error !== undefined) env.defer(() => check(one, error))
      return one.outer
    },
    pause: () => inner.pause(),
    resume: () => inner.resume(),
    close: () => {
      unlisten()
      followed.clear()
      inner.close()
    },
  }
}

/** The change stream for feeds. Its consumers must close each subscription, also after its error. */
export const gatedChanges = (env: Env, source: RegistrySource, inner: ChangeStream): ChangeStream => ({
  open: (name, kind, consumer) => gatedSession(env, source, consumer, inner.open(name, kind, consumer)),
  list: () => inner.list(),
  configure: settings => inner.configure(settings),
})
