import t from 'tap'
import type { TxnCalls } from '../../src/client/txn/calls.js'
import { committing, Keeper } from '../../src/client/txn/keeper.js'
import { ts } from '../../src/common/ids.js'

t.test('a transaction has one heartbeat in flight, however slow its primary key is', async t => {
  const responders: ((errors?: object[]) => void)[] = []
  let onTimer = (): void => {}
  const calls = {
    nowMs: 0,
    env: { setTimer: (_ms: number, run: () => void) => ((onTimer = run), { cancel: () => undefined }) },
    deadline: () => undefined,
    ask: () =>
      new Promise(resolve => {
        responders.push((errors = []) => resolve({ errors }))
      }),
  }
  const passSeconds = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left--) {
      await new Promise(resolve => setImmediate(resolve))
      calls.nowMs += 1_000
      onTimer()
    }
  }
  const keeper = new Keeper(calls as unknown as TxnCalls)
  keeper.keep({ startTs: ts(1n), primary: Uint8Array.of(1), startedAtMs: 0, ttlMs: 3_000, user: committing })
  await passSeconds(3)
  t.equal(responders.length, 1)
  responders[0]!()
  await passSeconds(1)
  t.equal(responders.length, 2)
  responders[1]!([{ kind: 'TxnNotFound' }])
  await passSeconds(1)
  t.equal(responders.length, 3, 'a commit goes on sending them, until it learns its outcome from the stores')
})
