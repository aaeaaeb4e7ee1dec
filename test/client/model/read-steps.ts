import assert from 'node:assert/strict'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { Change, WatchOptions } from '../../../src/index.js'
import type { Version } from './history.js'
import { keys, type SnapshotStep, type WatchStep } from './programs.js'
import { checkRead, isIn, lendRange } from './reads.js'
import { take, type Session } from './session.js'

export async function runSnapshot(session: Session, { commitsAgo, options, ops }: SnapshotStep): Promise<void> {
  const { model } = session
  const { history } = model
  const ts = commitsAgo === undefined || options.agoMs !== undefined ? undefined : history.ago(commitsAgo).commitTs
  const isPast = ts !== undefined || options.agoMs !== undefined
  const oldestTs = isPast ? 0n : history.lastTs
  if (isPast && model.hasGc) session.expected.add('TooOld')
  const snapshot = model.coverage.of(session.client.snapshot(ts, options))
  let readTs = ts
  for (const op of ops) {
    if (op.op !== 'get' && op.op !== 'batchGet' && !('consume' in op)) await model.interlude(op, session)
    else {
      await checkRead(session, snapshot, op, key => {
        readTs ??= snapshot.ts!
        assert.ok(readTs >= oldestTs && readTs === snapshot.ts, 'the snapshot is stale, or has moved')
        history.markRead(key, readTs)
        return history.at(key, readTs)
      })
    }
  }
}

export const versionOf = ({ key, value, commitTs }: Change): Version => ({
  key: take(key)!,
  value: take(value),
  commitTs,
})

/** Opens two watches with the same options, which share a feed in the client. Each must deliver exactly the model's changes. */
export async function runWatch(session: Session, step: WatchStep): Promise<void> {
  const { model } = session
  const { history } = model
  const isWatched = (key: string): boolean => ('key' in step.range ? key === step.range.key : isIn(step.range, key))
  const from = history.ago(step.commitsAgo)
  const starts: Record<WatchStep['start'], () => WatchOptions> = {
    now: () => ({}),
    withState: () => ({ withState: true }),
    'from a timestamp': () => ({ from: from.commitTs }),
    'from a change': () => ({ from: { commitTs: from.commitTs, key: utf8(from.key) } }),
  }
  const skipped = new Set(
    history.versions.filter((version, at) =>
      step.start === 'from a timestamp'
        ? version.commitTs <= from.commitTs
        : step.start !== 'from a change' || at <= history.versions.indexOf(from),
    ),
  )
  const state = keys
    .filter(key => step.start === 'withState' && isWatched(key) && history.at(key) !== undefined)
    .map(key => [key, history.at(key)])
  const watches = [0, 1].map(() =>
    model.coverage.of(
      session.start(() =>
        session.client.watch({
          ...(lendRange(session, step.range) as object),
          ...starts[step.start](),
          withOldValues: step.withOldValues === true,
          ...(step.commitsAgo % 2 === 1 && { onProgress: () => undefined }),
          signal: session.stop.signal,
        }),
      ),
    ),
  )
  const iterators = watches.map(watch => watch[Symbol.asyncIterator]())
  const next = async (iterator: AsyncIterator<Change, unknown>): Promise<Version | undefined> => {
    const result = await iterator.next()
    const version = result.done === true ? undefined : versionOf(result.value)
    if (version !== undefined && result.done !== true && 'oldValue' in result.value)
      assert.equal(take(result.value.oldValue), history.at(version.key, version.commitTs - 1n))
    return version === undefined || history.isChange(version) ? version : await next(iterator)
  }
  if (model.hasGc) session.expected.add('TooOld')
  if (step.exit !== 'return at once') {
    await model.cluster.pause(100)
    for (const op of step.meanwhile) await model.interlude(op, session)
    const changes = history.versions.filter(
      version => !skipped.has(version) && isWatched(version.key) && history.isChange(version),
    )
    for (const [at, iterator] of iterators.entries()) {
      const outcome = await session.call(
        undefined,
        async () => {
          const seen: Version[] = []
          while (seen.length < state.length + changes.length) seen.push((await next(iterator))!)
          return seen
        },
        60_000,
      )
      if (outcome.kind !== 'resolved') continue
      assert.deepEqual(
        outcome.value.slice(0, state.length).map(({ key, value }) => [key, value]),
        state,
      )
      assert.deepEqual(outcome.value.slice(state.length), changes)
      assert.equal(typeof watches[at]!.resolvedTs, 'bigint')
      if (changes.length > 0) assert.match(watches[at]!.position!, new RegExp(`^ts:${changes.at(-1)!.commitTs}`))
    }
  }
  if (step.exit === 'abort' || step.exit === 'close') {
    const waiting = iterators.map(iterator => session.call(undefined, () => next(iterator)))
    await model.cluster.pause(50)
    session[step.exit]()
    for (const outcome of await Promise.all(waiting))
      assert.ok(outcome.kind !== 'resolved' || !outcome.value, 'a watch delivers an extra change')
  } else {
    if (step.exit === 'return') watches[0]!.close()
    else watches[0]![Symbol.dispose]()
    assert.equal((await iterators[0]!.next()).done, true)
    assert.throws(() => watches[0]!.transactions(), /only once/)
    await session.call(undefined, () => iterators[1]!.return?.())
  }
}
